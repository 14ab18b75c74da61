# This part is added to proxy/admin/openapi.yaml.
components:
  schemas:
    Status:
      properties:
        vanished:
          type: object
          description: Tags that were deleted upstream, and of which this cache has a copy.
          additionalProperties: false
          required: [count, images]
          properties:
            count: {type: integer}
            images:
              type: array
              description: The 100 most recently pulled, at most.
              items:
                type: object
                additionalProperties: false
                required: [image, digest, since, state, served]
                properties:
                  image: {type: string}
                  digest: {type: string}
                  since: {type: string, format: date-time, description: When the deletion was noticed.}
                  refused: {type: boolean, description: "The registry denies access to the repository, as Docker Hub does for deleted ones."}
                  state: {type: string, enum: [pinned, kept, evictable], description: Whether the image is safe from eviction.}
                  until: {type: string, format: date-time, description: When the image leaves this list. Absent while it is pinned.}
                  served: {type: boolean, description: Whether clients get the image by its tag.}
                  last_pull: {type: string, format: date-time}
                  login: {type: string, description: The identity of the last client that pulled it.}
                  client: {type: string, description: "That client's address. Without access.rules, other hosts see only its network."}
