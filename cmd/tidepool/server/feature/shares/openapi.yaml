# This part is added to proxy/admin/openapi.yaml.
components:
  schemas:
    Status:
      properties:
        pulls:
          type: object
          description: Who has spent the current window of each pull rate limit, and which tags are held back to save pulls, in the whole cluster.
          additionalProperties: false
          properties:
            spenders:
              type: array
              description: For each limit, the 100 largest spenders, followed by the sum of the rest as the client "others".
              items:
                type: object
                additionalProperties: false
                required: [registry, client, pulls]
                properties:
                  registry: {type: string}
                  account: {type: string, description: The account that the limit applies to. Absent for requests without credentials.}
                  client: {type: string, description: "The client as written in a rule, or \"tidepool\". Without access rules, other hosts see
                    only networks."}
                  user_agent: {type: string}
                  share: {type: string, description: The configured share that it spends from.}
                  pulls: {type: integer}
                  stopped: {type: string, description: Why its next pull would be rejected.}
                  stopped_until: {type: string, format: date-time}
            held_back_count: {type: integer}
            held_back:
              type: array
              description: Up to 100 tags that have moved upstream, and whose stored images clients got in the last 30 minutes.
              items:
                type: object
                additionalProperties: false
                required: [image, since, reason]
                properties:
                  image: {type: string}
                  since: {type: string, format: date-time}
                  reason: {type: string}
