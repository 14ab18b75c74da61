# This part is added to proxy/admin/openapi.yaml.
paths:
  /api/v1/recall:
    post:
      operationId: recall
      summary: Block compromised images for all clients on all members, or serve them again
      requestBody: {$ref: "#/components/requestBodies/recall"}
      responses:
        "200":
          description: What is blocked, and which members have confirmed it.
          content: {application/json: {schema: {$ref: "#/components/schemas/Recalled"}}}
        "400": {$ref: "#/components/responses/error"}
        "403": {$ref: "#/components/responses/error"}
        "415": {$ref: "#/components/responses/error"}

  /api/v1/recalls:
    get:
      operationId: recalls
      summary: List the recalled images
      responses:
        "200":
          description: The recalls, newest first.
          content: {application/json: {schema: {$ref: "#/components/schemas/Recalls"}}}

  /api/v1/pulls:
    post:
      operationId: pulls
      summary: Report who has pulled certain images, from the members' audit logs
      requestBody: {$ref: "#/components/requestBodies/pulls"}
      responses:
        "200":
          description: What each member knows.
          content: {application/json: {schema: {$ref: "#/components/schemas/RecallPulls"}}}
        "400": {$ref: "#/components/responses/error"}
        "403": {$ref: "#/components/responses/error"}
        "415": {$ref: "#/components/responses/error"}

components:
  requestBodies:
    recall:
      required: true
      content:
        application/json:
          schema:
            type: object
            additionalProperties: false
            required: [images]
            properties:
              images: {type: array, items: {type: string}, description: Images with their digests.}
              because: {type: string, description: "The reason, which clients see. Required unless undo is set."}
              undo: {type: boolean, description: Serve the images again.}
              dry_run: {type: boolean, description: Change nothing.}
    pulls:
      required: true
      content:
        application/json:
          schema:
            type: object
            additionalProperties: false
            properties:
              images: {type: array, items: {type: string}, description: Images with their digests. The default is all recalled images.}
  schemas:
    Recalled:
      type: object
      additionalProperties: false
      required: [schema, dry_run, confirmed, images]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        dry_run: {type: boolean, description: Nothing was changed.}
        confirmed: {type: integer, minimum: 0, description: "The number of members that have confirmed the recall, including this one."}
        silent: {type: array, items: {type: string}, description: Members that have not confirmed it. They are notified as soon as they respond.}
        images:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [image, known]
            properties:
              image: {type: string}
              digest: {type: string}
              platforms: {type: array, items: {type: string}, description: Digests that are blocked along with the image.}
              indexes: {type: array, items: {type: string}, description: "Indexes that contain the image, and are recalled or released with it."}
              known: {type: boolean, description: Whether the image's parts are known.}
              error: {type: string, description: Why nothing was changed for it.}
        tags:
          type: array
          description: Tags that point to one of the images.
          items:
            type: object
            additionalProperties: false
            required: [image, was]
            properties:
              image: {type: string}
              was: {type: string, description: The recalled digest.}
              now: {type: string, description: The digest that clients get instead. Absent if pulls fail.}
    Recalls:
      type: object
      additionalProperties: false
      required: [schema, images]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        images:
          type: array
          items: {$ref: "#/components/schemas/Recall"}
        undone:
          type: array
          description: Recalls that were undone, with the time at which that happened.
          items: {$ref: "#/components/schemas/Recall"}
        upstreams:
          type: object
          description: What the tidepool behind each upstream has recalled. It applies only to content of that upstream.
          additionalProperties: {type: array, items: {$ref: "#/components/schemas/Recall"}}
        unknown: {type: array, items: {type: string}, description: Why the latest recalls in the bucket or at an upstream are unknown.}
    Recall:
      type: object
      additionalProperties: false
      required: [image, digest, because, recalled]
      properties:
        image: {type: string}
        digest: {type: string}
        because: {type: string}
        recalled: {type: string, format: date-time}
        by: {type: string}
        for_platforms: {type: array, items: {type: string}, description: The recalled digests because of which this index was recalled.}
    RecallPulls:
      type: object
      additionalProperties: false
      required: [schema, members]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        members:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [pulls]
            properties:
              member: {type: string}
              unknown: {type: string, description: Why nothing is known.}
              left: {type: boolean, description: It is no longer a member.}
              since: {type: string, format: date-time, description: When the audit log begins.}
              missing: {type: array, items: {type: string}, description: "What is missing from the log, or cannot be read."}
              pulls:
                type: array
                items:
                  type: object
                  additionalProperties: false
                  required: [image, digest, client, requests, first, last]
                  properties:
                    image: {type: string}
                    digest: {type: string, description: "The digest of the image, of one of its platforms, or of an index that contains it."}
                    client: {type: string}
                    user: {type: string}
                    requests: {type: integer, minimum: 1}
                    first: {type: string, format: date-time}
                    last: {type: string, format: date-time}
