# This part is added to proxy/admin/openapi.yaml.
components:
  schemas:
    Status:
      properties:
        outage:
          type: object
          description: How many images in use would survive an outage of their registries, in the whole cluster.
          additionalProperties: false
          required: [in_use, safe]
          properties:
            in_use: {type: integer}
            safe: {type: integer, description: A new node could pull them at its first attempt.}
            reasons: {type: object, additionalProperties: {type: integer}, description: How many of the others have each reason.}
            silent: {type: array, items: {type: string}, description: Members whose images are missing from these numbers.}
            at_risk:
              type: array
              description: The others, those that were used last first; 100 at most.
              items:
                type: object
                additionalProperties: false
                required: [image, last_use, reason, advice]
                properties:
                  image: {type: string}
                  last_use: {type: string, format: date-time, description: It may have been used up to six hours later.}
                  reason: {type: string}
                  detail: {type: string}
                  advice: {type: string, description: What to do about it.}
