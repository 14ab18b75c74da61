# This part is added to proxy/admin/openapi.yaml.
components:
  schemas:
    Status:
      properties:
        vanished:
          type: object
          description: Tags that their registries have deleted, and of which this cache has a copy.
          additionalProperties: false
          required: [count, images]
          properties:
            count: {type: integer}
            images:
              type: array
              description: Those that were pulled last; 100 at most.
              items:
                type: object
                additionalProperties: false
                required: [image, digest, since, state, served]
                properties:
                  image: {type: string}
                  digest: {type: string}
                  since: {type: string, format: date-time, description: When that was noticed.}
                  refused: {type: boolean, description: "The registry refuses the repository, as Docker Hub does with deleted ones."}
                  state: {type: string, enum: [pinned, kept, evictable], description: Whether the image is safe from eviction.}
                  until: {type: string, format: date-time, description: "When it leaves this list; none: not while it is pinned."}
                  served: {type: boolean, description: Clients get it by its tag.}
                  last_pull: {type: string, format: date-time}
                  login: {type: string, description: Of the last pull.}
                  client: {type: string, description: "Its address. Without access.rules, other machines are told its network only."}
