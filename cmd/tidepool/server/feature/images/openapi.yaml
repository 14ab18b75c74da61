# This part is added to proxy/admin/openapi.yaml.
paths:
  /api/v1/pulled:
    get:
      summary: List the images that clients have pulled within a period, on any member, by tag or by digest
      parameters:
        - {name: since, in: query, required: true, schema: {type: string}, description: "A duration, such as 2h."}
        - {name: search, in: query, schema: {type: string}, description: Only images whose names contain this text.}
      responses:
        "200":
          description: Platforms and signatures are not listed, because they belong to their images.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [schema, images, more]
                properties:
                  schema: {type: integer}
                  more: {type: boolean, description: Earlier pulls within the period are no longer remembered.}
                  silent: {type: array, items: {type: string}, description: Members that did not respond.}
                  images:
                    type: array
                    items:
                      type: object
                      additionalProperties: false
                      required: [repository, digest, last_pull]
                      properties:
                        repository: {type: string}
                        tag: {type: string}
                        digest: {type: string}
                        last_pull: {type: string, format: date-time}
  /api/v1/replaced:
    get:
      summary: List the pushed and imported images that are kept by digest after their tag has moved, on any member
      parameters:
        - {name: users, in: query, schema: {type: boolean}, description: Also list which images share blobs.}
      responses:
        "200":
          description: The images, oldest first, which is the order in which a full disk evicts them.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [schema, ids, images, disks, replicas]
                properties:
                  schema: {type: integer}
                  ids: {type: array, items: {type: string}, description: The IDs of the servers that responded.}
                  silent: {type: array, items: {type: string}, description: Members that did not respond.}
                  replicas: {type: integer, description: How many members store each image.}
                  users:
                    type: object
                    description: The images that need a blob, by its digest, for blobs that have several or belong to a replaced image.
                    additionalProperties: {type: array, items: {type: string}}
                  disks:
                    type: array
                    description: The space that an import can use on each server that responded.
                    items:
                      type: object
                      additionalProperties: false
                      required: [free_bytes, replaced_bytes]
                      properties:
                        free_bytes: {type: integer, format: int64, description: "Free space, including content that is only cached or was deleted."}
                        replaced_bytes: {type: integer, format: int64, description: The additional space that evicting replaced images would free.}
                  images:
                    type: array
                    items:
                      type: object
                      additionalProperties: false
                      required: [image, since, imported, due, in_use, size_bytes, manifests]
                      properties:
                        image: {type: string}
                        since: {type: string, format: date-time, description: "When it was replaced, or last pulled by its digest."}
                        imported: {type: boolean, description: "An import has replaced it, so it does not expire."}
                        due: {type: boolean, description: Its retention period has passed.}
                        in_use: {type: boolean, description: "Another tag, an index or a pin needs it."}
                        size_bytes: {type: integer, format: int64, description: The size of the parts that nothing else needs.}
                        manifests: {type: array, items: {type: string}}
                        in_bucket: {type: boolean, description: "It is stored in the bucket, so a full disk does not delete it."}
                        kept: {type: boolean, description: "It stays until it is deleted, even on a full disk, because no period applies to it."}
