# This part is added to proxy/admin/openapi.yaml. These routes cover all members of a cluster, and never contact an upstream. An authenticated
# client without the admin permission may use the GET routes, and sees only the images that it may pull.
paths:
  /api/v1/repositories:
    get:
      operationId: repositories
      summary: One page of the repositories that have stored tags
      parameters:
        - {name: repository, in: query, schema: {type: string}, description: "Only this repository, and its size by retention. Not with sort=size."}
        - $ref: "#/components/parameters/listSearch"
        - $ref: "#/components/parameters/listFilter"
        - $ref: "#/components/parameters/listUntagged"
        - $ref: "#/components/parameters/listSort"
        - $ref: "#/components/parameters/listOffset"
        - {name: limit, in: query, schema: {type: integer, minimum: 1, default: 50}, description: "At most 500, except with sort=size."}
        - {name: here, in: query, schema: {type: boolean, default: false}, description: "In a cluster, only what this member stores."}
      responses:
        "200":
          description: Each repository is described by its tags that match the search and the filter.
          content: {application/json: {schema: {$ref: "#/components/schemas/RepositoryPage"}}}
        "400": {$ref: "#/components/responses/error"}
  /api/v1/tags:
    get:
      operationId: tags
      summary: One page of the tags whose manifests are stored
      parameters:
        - {name: repository, in: query, schema: {type: string}, description: "Only the tags of this repository, such as docker.io/library/alpine."}
        - $ref: "#/components/parameters/listSearch"
        - $ref: "#/components/parameters/listFilter"
        - $ref: "#/components/parameters/listUntagged"
        - $ref: "#/components/parameters/listSort"
        - $ref: "#/components/parameters/listOffset"
        - $ref: "#/components/parameters/listLimit"
      responses:
        "200":
          description: With more than 5,000 tags, the first request after a pause may get a selection that is up to two minutes old.
          content: {application/json: {schema: {$ref: "#/components/schemas/TagPage"}}}
        "400": {$ref: "#/components/responses/error"}
  /api/v1/image:
    get:
      operationId: image
      summary: The platforms, layers, labels, attachments, history and clients of a stored image
      parameters:
        - {name: image, in: query, required: true, schema: {type: string}, description: A name with a tag or a digest.}
      responses:
        "200":
          description: >-
            Only what is stored. Labels, annotations and types are written by whoever built the image. For a tag that was deleted upstream or
            released, operators get its last image.
          content: {application/json: {schema: {$ref: "#/components/schemas/ImageDetails"}}}
        "404": {$ref: "#/components/responses/error"}
  /api/v1/attachment:
    get:
      operationId: attachment
      summary: The stored content of a signature, an SBOM or a scan report
      parameters:
        - {name: image, in: query, required: true, schema: {type: string}, description: The repository with the digest of the attachment.}
      responses:
        "200":
          description: The first 128 KiB of each of its first eight files.
          content: {application/json: {schema: {$ref: "#/components/schemas/Attachment"}}}
        "404": {$ref: "#/components/responses/error"}
  /api/v1/delete:
    post:
      operationId: delete
      summary: Delete a pushed tag or digest as `tidepool delete` does, so that an image goes with its last tag
      requestBody:
        required: true
        content:
          application/json:
            schema: {x-type: images.deleteOrder}
      responses:
        "200":
          description: It was deleted, unless this is a dry run. `deletion` is an entry of the JSON that the command prints.
          content:
            application/json:
              schema: {x-type: images.deleted}
        "400": {$ref: "#/components/responses/error"}
        "403": {$ref: "#/components/responses/error"}
        "415": {$ref: "#/components/responses/error"}

components:
  parameters:
    listSearch:
      name: search
      in: query
      description: A part of a name, the beginning of a digest, or the complete digest of a platform or a layer, in any letter case.
      schema: {type: string}
    listFilter: {name: filter, in: query, schema: {type: string, enum: [cached, pushed, pinned, held]}}
    listUntagged:
      name: untagged
      in: query
      description: Also list and count the images that no tag points to, or that are pinned by digest. Requires the admin permission.
      schema: {type: boolean, default: false}
    listSort:
      name: sort
      in: query
      description: >-
        last_pull puts the latest pull first, and tags the repository with the most tags. size is only for repositories: it puts the largest
        first, and includes those without tags.
      schema: {type: string, enum: [name, -name, last_pull, tags, size], default: name}
    listOffset: {name: offset, in: query, schema: {type: integer, minimum: 0, maximum: 10000000, default: 0}}
    listLimit: {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 500, default: 50}}
  schemas:
    ListTotal: {type: integer, description: The number of rows on all pages. Usually absent in a cluster and with a bucket.}
    ImageActions:
      type: array
      description: The admin requests that apply to the image in its present state. Requires the admin permission.
      items: {type: string, enum: [admit, release, refresh, pin, unpin, purge, tag, delete]}
    TextMap: {type: object, additionalProperties: {type: string}}
    RepositoryPage:
      x-type: images.RepositoryList
      x-fields:
        total: {$ref: "#/components/schemas/ListTotal"}
        sizes: The bytes of the requested repository, by retention. Requires the admin permission.
        disk: What the disks of all responding members hold, whatever the query. Requires the admin permission.
        disk.used_bytes: The sum of the other three.
        disk.shared_bytes: Counted once on each disk.
        disk.other_bytes: In no repository, such as unfinished downloads and deltas.
        disk.bucket: There is a bucket, whose images count only with their copies on disk.
        repositories[].size_bytes: All its content on the disks of all members, whatever the search. A layer counts in each repository that has it.
        repositories[].own_bytes: The part that no other repository has on the same disk. Requires the admin permission.
        repositories[].shared_bytes: The other part. Requires the admin permission.
        repositories[].retention: {$ref: "#/components/schemas/Retention"}
    TagPage:
      x-type: images.tagList
      x-fields:
        total: {$ref: "#/components/schemas/ListTotal"}
        tags[].whole: All platforms are stored completely.
        tags[].platforms: The platforms of an index that are stored completely.
        tags[].size_bytes: Of what is stored.
        tags[].retention: {$ref: "#/components/schemas/Retention"}
        tags[].actions: {$ref: "#/components/schemas/ImageActions"}
        tags[].pinned_digest: If the tag has moved since it was pinned, the image that is pinned instead of this one.
        tags[].pinned_as: The tag under which an operator has pinned this digest.
        tags[].is_newest: The image is the last one that `former_tag` has had, but its clients do not get it.
        tags[].pin_as: The tag to pin, which was deleted upstream, so that clients get this image under it again.
        tags[].immutable: A rule keeps the tag from being moved or deleted.
        tags[].former_tag: A tag that has pointed to this untagged image.
        tags[].state: {$ref: "#/components/schemas/ImageState"}
        tags[].fails: Pulls of the tag fail. Otherwise, digest is what a new node gets.
        tags[].rejected: A scanner's rejection of this image, which is still served.
    ImageDetails:
      x-type: images.details
      x-fields:
        annotations: {$ref: "#/components/schemas/TextMap"}
        unreadable: Why platforms and attached are empty, if the image is malformed.
        pins: "The owners of its pins: operator, rules, push or held tag."
        retention: {$ref: "#/components/schemas/Retention"}
        actions: {$ref: "#/components/schemas/ImageActions"}
        kept_by: Some of the other pinned or pushed images that contain it, and of the tags whose clients get it in place of a withheld image.
        pinned_digest: If the tag has moved since it was pinned, the image that is pinned instead of this one.
        pinned_as: The tag under which an operator has pinned this digest.
        serving.state: {$ref: "#/components/schemas/ImageState"}
        serving.digest: What clients get. Absent if pulls fail, or the tag is unresolved.
        serving.checked: When the upstream last confirmed the tag.
        serving.until: When the quarantine ends.
        platforms[].missing: Its manifest is not stored, so nothing else is known.
        platforms[].labels: {$ref: "#/components/schemas/TextMap"}
        platforms[].annotations: {$ref: "#/components/schemas/TextMap"}
        attached[].kind: {enum: [signature, SBOM, attestation, other]}
        attached[].platform: Absent if it is about all platforms.
        history: The digests that the tag has had, the newest first. Requires the admin permission.
        history[].held: It is stored.
        history[].state: {$ref: "#/components/schemas/ImageState"}
        history[].rejected: A scanner's rejection of this image, which is still served.
        pullers: The last 20 clients that requested the digest since the server started. Requires the admin permission. Without access rules, callers
          on other hosts see only networks.
    Attachment:
      x-type: images.attachment
      x-fields:
        more: It has more files than these.
