# This part is added to proxy/admin/openapi.yaml.
paths:
  /api/v1/lists:
    get:
      summary: Get the named lists of images in use
      responses:
        "200":
          description: The images of each list, by digest.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [schema, lists]
                properties:
                  schema: {type: integer}
                  lists: {type: object, additionalProperties: {type: array, items: {type: string}}}
  /api/v1/lists/{name}:
    put:
      summary: Replace a named list of images in use
      description: The client listener also serves this route, for the bearer token in in_use.lists.NAME.token_file.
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
                images: {type: array, items: {type: string}, description: "At most 20,000 images, each with a tag, a digest or both."}
                platforms: {type: array, items: {type: string}, description: The platforms of the nodes.}
                partial: {type: boolean, description: "The listing is incomplete, so no image is removed from the list."}
                clear: {type: boolean, description: Confirms that the list is meant to be empty.}
                details:
                  type: object
                  description: Further facts about some of the images, by their text.
                  additionalProperties:
                    type: object
                    additionalProperties: false
                    properties:
                      observed: {type: boolean, description: "The digest is only what a pod reports, and new nodes request the tag."}
                      platforms: {type: array, items: {type: string}, description: The platforms of the nodes that may run this image.}
      responses:
        "200":
          description: The list is saved. Its images are fetched in the background.
          content:
            application/json:
              schema:
                type: object
                additionalProperties: false
                required: [schema, list, listed, left, skipped, failed]
                properties:
                  schema: {type: integer}
                  list: {type: string}
                  listed: {type: integer}
                  left: {type: integer, description: How many digests were removed from the list.}
                  skipped: {type: array, items: {$ref: "#/components/schemas/UnlistedImage"}, description: Images that cannot be kept here.}
                  failed:
                    type: array
                    items: {$ref: "#/components/schemas/UnlistedImage"}
                    description: Images that could not be looked up this time. If there are any, no image is removed from the list.
                  silent: {type: array, items: {type: string}, description: Members that get the list later.}
        "400":
          description: The request is invalid or has no image that can be kept. No image has left the list.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
components:
  schemas:
    UnlistedImage:
      type: object
      additionalProperties: false
      required: [image, error]
      properties:
        image: {type: string}
        error: {type: string}
    Status:
      properties:
        outage:
          type: object
          description: How many images in use would survive an outage of their registries, in the whole cluster.
          additionalProperties: false
          required: [in_use, safe]
          properties:
            in_use: {type: integer}
            safe: {type: integer, description: Images that a new node could pull on its first attempt.}
            reasons: {type: object, additionalProperties: {type: integer}, description: "The number of other images, by reason."}
            redundant: {type: integer, description: Safe images that would also survive the loss of any one cluster member.}
            important: {type: integer, description: Images that are listed or in regular use.}
            important_at_risk: {type: object, additionalProperties: {type: integer}, description: "How many of those are at risk, by reason."}
            silent: {type: array, items: {type: string}, description: Members whose images are missing from these numbers.}
            at_risk:
              type: array
              description: Up to 100 of the other images, listed and regularly used ones first.
              items:
                type: object
                additionalProperties: false
                required: [image, last_use, reason, advice]
                properties:
                  image: {type: string}
                  last_use: {type: string, format: date-time, description: The actual last use may be up to six hours later.}
                  use: {type: string, enum: [listed, regular, occasional]}
                  reason: {type: string}
                  detail: {type: string}
                  advice: {type: string, description: What to do about it.}
