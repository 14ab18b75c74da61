# This part is added to proxy/admin/openapi.yaml.
paths:
  /api/v1/expire:
    post:
      operationId: expire
      summary: Run retention and garbage collection now, on all members and in the bucket
      requestBody: {$ref: "#/components/requestBodies/expire"}
      responses:
        "200":
          description: What was removed, or would be with `dry_run`.
          content: {application/json: {schema: {$ref: "#/components/schemas/Expiry"}}}
        "400": {$ref: "#/components/responses/error"}
        "403": {$ref: "#/components/responses/error"}
        "415": {$ref: "#/components/responses/error"}

components:
  requestBodies:
    expire:
      required: true
      content:
        application/json:
          schema:
            type: object
            additionalProperties: false
            properties:
              dry_run: {type: boolean, description: "Only report what would be removed, including by rules with `dry_run`."}

  schemas:
    Expiry:
      type: object
      additionalProperties: false
      required: [schema, dry_run, expired, kept, freed_bytes, freed_later_bytes, without_dry_run_bytes, grace_s]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        dry_run: {type: boolean, description: Nothing was removed.}
        expired:
          type: array
          description: The tags and images that go.
          items:
            type: object
            additionalProperties: false
            required: [image, rule, when]
            properties:
              image: {type: string, description: "A tag, or an image by its digest."}
              rule: {type: string, description: "Such as `push.rules[0]`, `push.replaced` or `push.untagged`."}
              when:
                type: string
                enum: [now, after_grace, without_dry_run]
                description: "`without_dry_run` occurs only in a preview, for a rule with `dry_run`."
        kept:
          type: array
          description: The old tags that their rules spare.
          items:
            type: object
            additionalProperties: false
            required: [image, rule, reason]
            properties:
              image: {type: string, description: The tag.}
              rule: {type: string, description: The rule that would delete it.}
              reason:
                type: string
                enum: [pulled, listed, restored, unknown]
                description: "`listed`: it is on an in-use list or stands in for a blocked image. `unknown`: records of pulls are missing."
              pulled_as: {type: string, description: The tag or digest that was requested last.}
              last_pull: {type: string, format: date-time, description: When that was.}
              client: {type: string, description: "The program, address and user that requested it, if known."}
        freed_bytes: {type: integer, description: "Freed now, summed over all members and the bucket."}
        freed_later_bytes: {type: integer, description: Freed in addition after the grace period.}
        without_dry_run_bytes: {type: integer, description: "What the rules with `dry_run` would free in addition; only in a preview."}
        grace_s: {type: number, description: "The grace period (`push.untagged`)."}
        skipped: {type: array, items: {type: string}, description: Why some content was not examined or not deleted.}
        silent: {type: array, items: {type: string}, description: Members that did not respond.}
