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
            x-type: retention.Order
            required: []
            x-fields:
              dry_run: Only report what would be removed, including by rules with `dry_run`.

  schemas:
    Expiry:
      x-type: retention.Report
      x-fields:
        dry_run: Nothing was removed.
        expired: The tags and images that go.
        expired[].image: A tag, or an image by its digest.
        expired[].rule: Such as `push.rules[0]`, `push.replaced` or `push.untagged`.
        expired[].when: {enum: [now, after_grace, without_dry_run], description: "`without_dry_run` occurs only in a preview, for a rule with
          `dry_run`."}
        kept: The old tags that their rules spare.
        kept[].image: The tag.
        kept[].rule: The rule that would delete it.
        kept[].reason: {enum: [pulled, listed, restored, unknown], description: "`listed`: it is on an in-use list or stands in for a blocked image.
          `unknown`: records of pulls are missing."}
        kept[].pulled_as: The tag or digest that was requested last.
        kept[].last_pull: When that was.
        kept[].client: The program, address and user that requested it, if known.
        freed_bytes: Freed now, summed over all members and the bucket.
        freed_later_bytes: Freed in addition after the grace period.
        without_dry_run_bytes: What the rules with `dry_run` would free in addition; only in a preview.
        grace_s: The grace period (`push.untagged`).
        skipped: Why some content was not examined or not deleted.
        silent: Members that did not respond.
