# This part is added to proxy/admin/openapi.yaml.
paths:
  /api/v1/pushed:
    get:
      operationId: pushed
      summary: List everything that was pushed or imported, on all members and in the bucket
      description: >-
        The list has tags, untagged manifests, referrers, and images whose tags were pushed again and that can still be pulled by digest.
        `tidepool export --pushed` uses it for backups.
      responses:
        "200":
          description: The manifests, sorted by name.
          content: {application/json: {schema: {$ref: "#/components/schemas/Pushed"}}}
        "503": {$ref: "#/components/responses/error"}
  /api/v1/backup:
    get:
      operationId: backup
      summary: Get the catalog of a complete backup
      description: "`tidepool export --backup` stores it in the bundle, together with the content that it names."
      responses:
        "200":
          description: What was pushed, and the operator's decisions.
          content: {application/json: {schema: {$ref: "#/components/schemas/Backup"}}}
        "503": {$ref: "#/components/responses/error"}

  /api/v1/backup/content:
    get:
      operationId: backupContent
      summary: Read a stored manifest or blob, even if it is recalled
      description: It also needs the `pull` permission for the repository. No upstream is contacted, and it does not count as a pull.
      parameters:
        - {name: registry, in: query, required: true, schema: {type: string}}
        - {name: repository, in: query, required: true, schema: {type: string}}
        - {name: digest, in: query, required: true, schema: {type: string}}
        - {name: manifest, in: query, schema: {type: boolean}, description: It is a manifest rather than a blob.}
        - {name: offset, in: query, schema: {type: integer, minimum: 0}, description: The first byte to send.}
      responses:
        "200":
          description: The content. The header `Tidepool-Media-Type` has the type of a manifest.
          content: {application/octet-stream: {schema: {type: string, format: binary}}}
        "400": {$ref: "#/components/responses/error"}
        "404": {$ref: "#/components/responses/error"}

  /api/v1/restore:
    post:
      operationId: restore
      summary: Restore the decisions of a backup, one of its pins, or a recalled manifest
      description: "`tidepool import --decisions` sends these requests. None of them undoes a newer decision."
      requestBody:
        required: true
        content:
          application/json:
            schema:
              x-type: backup.Order
              x-fields:
                image: For the audit log.
                decisions: {type: object, additionalProperties: {}, description: "As in the catalog."}
                manifest: {type: object, additionalProperties: {},
                  description: "An entry of the catalog, with its `type` and its `data` in base64. It also needs the `push` permission."}
                pin: {type: object, additionalProperties: {}, description: "One of the pins among the decisions."}
                with_content: The pin's parts follow this document, concatenated and cut into JSON strings in base64.
      responses:
        "200":
          description: It is restored, or a newer decision stands.
          content: {application/json: {schema: {$ref: "#/components/schemas/Restored"}}}
        "400": {$ref: "#/components/responses/error"}
        "403": {$ref: "#/components/responses/error"}
        "415": {$ref: "#/components/responses/error"}

components:
  schemas:
    About:
      x-fields:
        restores: The server can restore the push order of a backup.
    Status:
      x-fields:
        bucket.instance: The name under which the bucket keeps the pins, rollbacks and lists of this server or cluster.
        bucket.unread: Kinds of state, such as recalls, that the bucket has not sent since the start.
        bucket.only_on_disk: Kinds of state that are lost with the disks.
    Backup:
      x-type: backup.Catalog
      x-fields:
        manifests: {type: array, items: {}, description: As in `Pushed`.}
        gaps: Hosted registries whose indexes may lack platforms.
        recalled: Digests that must not be restored without the decisions.
        decisions: {type: object, additionalProperties: {},
          description: "Pins, rollbacks, recalls, admissions, lists and tag history, to be sent back unchanged."}
    Restored:
      x-type: backup.Restored
      x-fields:
        wanted: The pins that the server lacks, by their field `of`.
        newer: The manifest's tag was pushed again since, and stays.
    Pushed:
      x-type: backup.Pushed
      x-fields:
        gaps: Hosted registries whose indexes may lack platforms.
        manifests[].tag: Absent for a manifest that is kept under its digest.
        manifests[].pushed: When it was pushed, or when its tag was pushed again.
        manifests[].replaced: Its tag was pushed again.
        manifests[].by_client: A client has pushed it under an upstream's name, so it wins over the upstream's tag.
