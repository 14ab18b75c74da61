name: Bug report
description: Something does not work as the manual says
labels: [bug]
body:
  - type: markdown
    attributes:
      value: Report vulnerabilities privately, as docs/SECURITY.md describes.
  - type: textarea
    attributes:
      label: What happened
      description: What you did, what you expected, and what you got. Name the client and the upstream registry, with their versions.
    validations:
      required: true
  - type: input
    attributes:
      label: Output of tidepool version
    validations:
      required: true
  - type: textarea
    attributes:
      label: Output of tidepool doctor
      description: Run it on the server. It includes host and image names, so remove any that are confidential.
      render: text
    validations:
      required: true
  - type: textarea
    attributes:
      label: Configuration and log
      description: The relevant keys and log lines, without secrets.
      render: text
