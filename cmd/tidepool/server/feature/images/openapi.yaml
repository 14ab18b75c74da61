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
                x-type: images.Pulled
                x-fields:
                  more: Earlier pulls within the period are no longer remembered.
                  silent: Members that did not respond.
                  images[].part_of: false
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
                x-type: images.Replaced
                x-fields:
                  ids: The IDs of the servers that responded.
                  silent: Members that did not respond.
                  replicas: How many members store each image.
                  users: The images that need a blob, by its digest, for blobs that have several or belong to a replaced image.
                  disks: The space that an import can use on each server that responded.
                  disks[].free_bytes: Free space, including content that is only cached or was deleted.
                  disks[].replaced_bytes: The additional space that evicting replaced images would free.
                  images[].since: When it was replaced, or last pulled by its digest.
                  images[].imported: An import has replaced it, so it does not expire.
                  images[].due: Its retention period has passed.
                  images[].in_use: Another tag, an index or a pin needs it.
                  images[].size_bytes: The size of the parts that nothing else needs.
                  images[].in_bucket: It is stored in the bucket, so a full disk does not delete it.
                  images[].kept: It stays until it is deleted, even on a full disk, because no period applies to it.
