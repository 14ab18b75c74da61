# This part is added to proxy/admin/openapi.yaml.
paths:
  /api/v1/session:
    get:
      operationId: session
      summary: Who the caller is, and whether the caller has the admin permission
      responses:
        "200":
          description: Every authenticated client may request this.
          content: {application/json: {schema: {$ref: "#/components/schemas/Session"}}}
  /api/v1/listener:
    get:
      operationId: listener
      summary: Where the client listener really is, for commands on the server's host
      responses:
        "200":
          description: This needs no authentication. Requests from other hosts or through a proxy get only the ID.
          content: {application/json: {schema: {$ref: "#/components/schemas/Listener"}}}
  /api/v1/setup/clients:
    get:
      operationId: clientConfigurations
      summary: The configuration that makes each kind of client pull through this server
      parameters:
        - {name: url, in: query, required: true, schema: {type: string}, description: "The address that clients use, such as https://registry.corp:5000."}
      responses:
        "200":
          description: What `tidepool setup CLIENT` prints.
          content: {application/json: {schema: {$ref: "#/components/schemas/ClientConfigurations"}}}
        "400": {$ref: "#/components/responses/error"}

components:
  schemas:
    Session:
      type: object
      additionalProperties: false
      required: [schema, admin, version, url]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        user: {type: string, description: Absent if the caller did not have to authenticate.}
        admin: {type: boolean}
        version: {type: string}
        url: {type: string, description: Of the client listener. It has no host if that is the host of the admin listener.}
        sample_data: {type: boolean, description: The server was started by `tidepool demo --serve`.}
        audit_log: {type: boolean, description: "`access.audit` is set."}
        push_untagged_s: {type: number, description: "How long deleted images keep their space (`push.untagged`)."}
    Listener:
      type: object
      additionalProperties: false
      required: [schema, ids]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        ids: {type: array, items: {type: string}, description: This server's ID.}
        listen: {type: string, description: "The address that the listener is bound to, regardless of `access.url`."}
        tls_cert: {type: string, description: "The path of its certificate, if it has TLS."}
    ClientConfigurations:
      type: object
      additionalProperties: false
      required: [schema, clients]
      properties:
        schema: {$ref: "#/components/schemas/Schema"}
        clients:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [client, hints, config]
            properties:
              client: {type: string}
              hints: {type: string, description: "Instructions, as comment lines."}
              config: {type: string}
