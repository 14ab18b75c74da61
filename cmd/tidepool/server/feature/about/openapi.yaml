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
      x-type: about.session
      x-fields:
        user: Absent if the caller did not have to authenticate.
        url: Of the client listener. It has no host if that is the host of the admin listener.
        sample_data: The server was started by `tidepool demo --serve`.
        audit_log: "`access.audit` is set."
        push_untagged_s: How long deleted images keep their space (`push.untagged`).
    Listener:
      x-type: about.Listener
      x-fields:
        ids: This server's ID.
        listen: The address that the listener is bound to, regardless of `access.url`.
        tls_cert: The path of its certificate, if it has TLS.
    ClientConfigurations:
      x-type: about.clientConfigs
      x-fields:
        clients[].hints: Instructions, as comment lines.
        clients[].ca_file: Where the configuration expects the CA certificate.
        ca: The CA certificate in PEM. Absent if the server's certificate is not for that URL, or clients are expected to trust it.
        example: An image that this server can serve.
