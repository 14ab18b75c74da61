# This part is added to proxy/admin/openapi.yaml.
paths:
  /api/v1/lists/{name}/nodes:
    put:
      summary: Replace the Kubernetes nodes of a list
      description: The client listener also serves this route, for the list's token. Without nodes, the cluster is forgotten.
      parameters:
        - {name: name, in: path, required: true, schema: {type: string}}
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                nodes:
                  type: array
                  items:
                    type: object
                    additionalProperties: false
                    required: [name]
                    properties:
                      name: {type: string}
                      created: {type: string, format: date-time}
                      addresses: {type: array, items: {type: string}}
                      first_images: {type: array, items: {type: string}, description: "The boot images that it has, if it is new and ready."}
                addresses: {type: array, items: {type: string}, description: Where new nodes reach tidepool. A change outdates earlier boots.}
                boot_images: {type: array, items: {type: string}, description: The listed images that a node needs to start.}
                has_sandbox: {type: boolean, description: "The sandbox image is among them, or comes with the nodes."}
                not_kept: {type: object, additionalProperties: {type: string}, description: Why the list did not take some of them.}
      responses:
        "200":
          description: The nodes are saved.
          content:
            application/json:
              schema: {type: object, additionalProperties: false, required: [schema], properties: {schema: {type: integer}}}
        "400":
          description: The request is invalid.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
components:
  schemas:
    Status:
      properties:
        nodes:
          type: object
          description: Whether a new Kubernetes node could start during an outage. It could if there are neither obstacles nor doubts.
          additionalProperties: false
          required: [clusters]
          properties:
            denied: {type: array, items: {type: string}, description: Repositories that nodes requested in the last day and that need credentials.}
            clusters:
              type: array
              items:
                type: object
                additionalProperties: false
                required: [nodes, unseen, images_safe]
                properties:
                  list: {type: string}
                  obstacles: {type: array, items: {type: string}}
                  doubts: {type: array, items: {type: string}, description: The evidence that is missing.}
                  images_safe: {type: boolean, description: Every boot image is known to be safe.}
                  last_boot:
                    type: object
                    description: The last node that got its first images through tidepool.
                    additionalProperties: false
                    required: [at, address]
                    properties:
                      node: {type: string}
                      at: {type: string, format: date-time}
                      address: {type: string, description: The URL that it used.}
                  nodes: {type: integer}
                  unseen: {type: integer, description: How many nodes have never pulled through tidepool.}
                  unseen_names: {type: array, items: {type: string}, description: Up to 100 of them.}
