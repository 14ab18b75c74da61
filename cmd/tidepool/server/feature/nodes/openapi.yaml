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
              x-type: workloads.Cluster
              required: []
              x-fields:
                nodes[].first_images: The boot images that it has, if it is new and ready.
                addresses: Where new nodes reach tidepool. A change outdates earlier boots.
                boot_images: The listed images that a node needs to start.
                has_sandbox: The sandbox image is among them, or comes with the nodes.
                not_kept: Why the list did not take some of them.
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
      x-fields:
        nodes: Whether a new Kubernetes node could start during an outage. It could if there are neither obstacles nor doubts.
        nodes.denied: Repositories that nodes requested in the last day and that need credentials.
        nodes.clusters[].doubts: The evidence that is missing.
        nodes.clusters[].images_safe: Every boot image is known to be safe.
        nodes.clusters[].last_boot: The last node that got its first images through tidepool.
        nodes.clusters[].last_boot.address: The URL that it used.
        nodes.clusters[].unseen: How many nodes have never pulled through tidepool.
        nodes.clusters[].unseen_names: Up to 100 of them.
