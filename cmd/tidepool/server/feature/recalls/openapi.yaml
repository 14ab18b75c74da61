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
            x-type: recalls.Order
            x-fields:
              images: Images with their digests.
              because: The reason, which clients see. Required unless undo is set.
              undo: Serve the images again.
              dry_run: Change nothing.
    pulls:
      required: true
      content:
        application/json:
          schema:
            x-type: admin.PullsOrder
            required: []
            x-fields:
              images: Images with their digests. The default is all recalled images.
  schemas:
    Recalled:
      x-type: recalls.Recalled
      x-fields:
        dry_run: Nothing was changed.
        confirmed: The number of members that have confirmed the recall, including this one.
        silent: Members that have not confirmed it. They are notified as soon as they respond.
        images[].platforms: Digests that are blocked along with the image.
        images[].indexes: Indexes that contain the image, and are recalled or released with it.
        images[].known: Whether the image's parts are known.
        images[].error: Why nothing was changed for it.
        tags: Tags that point to one of the images.
        tags[].was: The recalled digest.
        tags[].now: The digest that clients get instead. Absent if pulls fail.
    Recalls:
      x-type: recalls.Document
      x-fields:
        undone: Recalls that were undone, with the time at which that happened.
        upstreams: What the tidepool behind each upstream has recalled. It applies only to content of that upstream.
        unknown: Why the latest recalls in the bucket or at an upstream are unknown.
    Recall:
      x-type: recalls.Recall
      x-fields:
        for_platforms: The recalled digests because of which this index was recalled.
    RecallPulls:
      x-type: recalls.Pulls
      x-fields:
        members[].unknown: Why nothing is known.
        members[].left: It is no longer a member.
        members[].since: When the audit log begins.
        members[].missing: What is missing from the log, or cannot be read.
        members[].pulls[].digest: The digest of the image, of one of its platforms, or of an index that contains it.
