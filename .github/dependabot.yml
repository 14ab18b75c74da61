version: 2
updates:
  - package-ecosystem: gomod
    directories: [/, /cmd/tidepool/test/containerd, /deploy/charttest]
    schedule:
      interval: weekly
    groups:
      modules: # The test modules require the main one, so they have to change together.
        patterns: ["*"]
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: weekly
    groups:
      actions:
        patterns: ["*"]
