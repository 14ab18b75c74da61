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
              type: object
              properties:
                image: {type: string, description: For the audit log.}
                decisions: {description: As in the catalog.}
                manifest: {description: "An entry of the catalog, with its `type` and its `data` in base64. It also needs the `push` permission."}
                pin: {description: One of the pins among the decisions.}
                with_content: {type: boolean, description: "The pin's parts follow this document, concatenated and cut into JSON strings in base64."}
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
      properties:
        restores: {type: boolean, description: All members can restore the push order of a backup.}
    Status:
      properties:
        bucket:
          properties:
            instance: {type: string, description: "The name under which the bucket keeps the pins, rollbacks and lists of this server or cluster."}
            unread: {type: array, items: {type: string}, description: "Kinds of state, such as recalls, that the bucket has not sent since the start."}
            only_on_disk: {type: array, items: {type: string}, description: Kinds of state that are lost with the disks.}
    Backup:
      type: object
      additionalProperties: false
      required: [schema, manifests, decisions]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        silent: {$ref: "#/components/schemas/Silent"}
        manifests: {type: array, items: {}, description: As in `Pushed`.}
        recalled: {type: array, items: {type: string}, description: Digests that must not be restored without the decisions.}
        decisions: {description: "Pins, rollbacks, recalls, admissions, lists and tag history, to be sent back unchanged."}
    Restored:
      type: object
      additionalProperties: false
      required: [schema]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        silent: {$ref: "#/components/schemas/Silent"}
        wanted: {type: array, items: {type: string}, description: "The pins that the server lacks, by their field `of`."}
        newer: {type: boolean, description: "The manifest's tag was pushed again since, and stays."}
    Pushed:
      type: object
      additionalProperties: false
      required: [schema, manifests]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        silent: {$ref: "#/components/schemas/Silent"}
        manifests:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [registry, repository, digest, pushed]
            properties:
              registry: {type: string}
              repository: {type: string}
              tag: {type: string, description: Absent for a manifest that is kept under its digest.}
              digest: {type: string}
              pushed: {type: string, format: date-time, description: "When it was pushed, or when its tag was pushed again."}
              replaced: {type: boolean, description: Its tag was pushed again.}
              by_client: {type: boolean, description: "A client has pushed it under an upstream's name, so it wins over the upstream's tag."}
