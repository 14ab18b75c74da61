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
      summary: Delete a pushed tag or digest, as a DELETE request to the registry API with the same credentials would
      requestBody:
        required: true
        content:
          application/json:
            schema: {type: object, additionalProperties: false, required: [image], properties: {image: {type: string}}}
      responses:
        "200":
          description: It was deleted.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [schema, image]
                properties: {schema: {$ref: "#/components/schemas/Schema"}, image: {type: string}}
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
      items: {type: string, enum: [release, refresh, pin, unpin, purge, tag, delete]}
    TextMap: {type: object, additionalProperties: {type: string}}
    RepositoryPage:
      type: object
      additionalProperties: false
      required: [schema, more, repositories]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        silent: {$ref: "#/components/schemas/Silent"}
        total: {$ref: "#/components/schemas/ListTotal"}
        more: {type: boolean}
        sizes:
          type: object
          additionalProperties: {type: integer}
          description: The bytes of the requested repository, by retention. Requires the admin permission.
        disk:
          type: object
          additionalProperties: false
          description: What the disks of all responding members hold, whatever the query. Requires the admin permission.
          required: [used_bytes, own_bytes, shared_bytes, other_bytes]
          properties:
            used_bytes: {type: integer, description: The sum of the other three.}
            own_bytes: {type: integer}
            shared_bytes: {type: integer, description: Counted once on each disk.}
            other_bytes: {type: integer, description: "In no repository, such as unfinished downloads and deltas."}
            bucket: {type: boolean, description: "There is a bucket, whose images count only with their copies on disk."}
        repositories:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [repository, tags, pinned, pushed, size_bytes]
            properties:
              repository: {type: string}
              tags: {type: integer}
              size_bytes:
                type: integer
                description: All its content on the disks of all members, whatever the search. A layer counts in each repository that has it.
              own_bytes: {type: integer, description: The part that no other repository has on the same disk. Requires the admin permission.}
              shared_bytes: {type: integer, description: The other part. Requires the admin permission.}
              pinned: {type: boolean}
              pushed: {type: boolean}
              retention: {$ref: "#/components/schemas/Retention"}
              last_pull: {type: string, format: date-time}
    TagPage:
      type: object
      additionalProperties: false
      required: [schema, more, tags]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        silent: {$ref: "#/components/schemas/Silent"}
        total: {$ref: "#/components/schemas/ListTotal"}
        more: {type: boolean}
        tags:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [image, digest, whole, size_bytes, pinned, pushed]
            properties:
              image: {type: string}
              digest: {type: string}
              whole: {type: boolean, description: All platforms are stored completely.}
              platforms: {type: array, items: {type: string}, description: The platforms of an index that are stored completely.}
              size_bytes: {type: integer, format: int64, description: Of what is stored.}
              pinned: {type: boolean}
              pushed: {type: boolean}
              last_pull: {type: string, format: date-time}
              retention: {$ref: "#/components/schemas/Retention"}
              actions: {$ref: "#/components/schemas/ImageActions"}
              pinned_digest: {type: string, description: "If the tag has moved since it was pinned, the image that is pinned instead of this one."}
              pinned_as: {type: string, description: The tag under which an operator has pinned this digest.}
              former_tag: {type: string, description: A tag that has pointed to this untagged image.}
              state: {$ref: "#/components/schemas/ImageState"}
              fails: {type: boolean, description: "Pulls of the tag fail. Otherwise, digest is what a new node gets."}
              rejected: {type: string, description: "A scanner's rejection of this image, which is still served."}
    ImageDetails:
      type: object
      additionalProperties: false
      required: [schema, repository, digest, media_type, platforms, attached, pins, serving]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        silent: {$ref: "#/components/schemas/Silent"}
        repository: {type: string}
        tag: {type: string}
        digest: {type: string}
        media_type: {type: string}
        annotations: {$ref: "#/components/schemas/TextMap"}
        unreadable: {type: string, description: "Why platforms and attached are empty, if the image is malformed."}
        pins: {type: array, items: {type: string}, description: "The owners of its pins: operator, rules, push or held tag."}
        retention: {$ref: "#/components/schemas/Retention"}
        actions: {$ref: "#/components/schemas/ImageActions"}
        kept_by:
          type: array
          items: {type: string}
          description: Some of the other pinned or pushed images that contain it, and of the tags whose clients get it in place of a withheld image.
        pinned_digest: {type: string, description: "If the tag has moved since it was pinned, the image that is pinned instead of this one."}
        pinned_as: {type: string, description: The tag under which an operator has pinned this digest.}
        serving:
          type: object
          additionalProperties: false
          required: [reason]
          properties:
            state: {$ref: "#/components/schemas/ImageState"}
            digest: {type: string, description: "What clients get. Absent if pulls fail, or the tag is unresolved."}
            reason: {type: string}
            checked: {type: string, format: date-time, description: When the upstream last confirmed the tag.}
            until: {type: string, format: date-time, description: When the quarantine ends.}
        platforms:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [platform, digest, size_bytes, layers]
            properties:
              platform: {type: string}
              digest: {type: string}
              missing: {type: boolean, description: "Its manifest is not stored, so nothing else is known."}
              size_bytes: {type: integer, format: int64}
              created: {type: string, format: date-time}
              labels: {$ref: "#/components/schemas/TextMap"}
              annotations: {$ref: "#/components/schemas/TextMap"}
              layers:
                type: array
                items:
                  type: object
                  additionalProperties: false
                  required: [digest, media_type, size_bytes, stored]
                  properties:
                    digest: {type: string}
                    media_type: {type: string}
                    size_bytes: {type: integer, format: int64}
                    stored: {type: boolean}
                    created_by: {type: string}
        attached:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [kind, type, digest]
            properties:
              kind: {type: string, enum: [signature, SBOM, attestation, other]}
              type: {type: string}
              platform: {type: string, description: Absent if it is about all platforms.}
              digest: {type: string}
        history:
          type: array
          description: The digests that the tag has had, the newest first. Requires the admin permission.
          items:
            type: object
            additionalProperties: false
            required: [digest, since, held]
            properties:
              digest: {type: string}
              since: {type: string, format: date-time}
              held: {type: boolean, description: It is stored.}
              served: {type: boolean}
              from: {type: string, format: date-time}
              admitted: {type: string}
              state: {$ref: "#/components/schemas/ImageState"}
              rejected: {type: string, description: "A scanner's rejection of this image, which is still served."}
        pullers:
          type: array
          description: >-
            The last 20 clients that requested the digest since the server started. Requires the admin permission. Without access rules,
            callers on other hosts see only networks.
          items:
            type: object
            additionalProperties: false
            required: [client, requests, last_pull]
            properties:
              client: {type: string}
              user: {type: string}
              requests: {type: integer}
              last_pull: {type: string, format: date-time}
    Attachment:
      type: object
      additionalProperties: false
      required: [schema, files, more]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        more: {type: boolean, description: It has more files than these.}
        files:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [type, size_bytes, stored, text]
            properties:
              type: {type: string}
              size_bytes: {type: integer, format: int64}
              stored: {type: boolean}
              text: {type: string}
