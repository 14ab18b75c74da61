# This part is added to proxy/admin/openapi.yaml.
paths:
  /api/v1/lists:
    get:
      summary: The named lists of images in use
      responses:
        "200":
          description: The images of each list, by their digests.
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
      description: The clients' listener has this route too, for the bearer token of in_use.lists.NAME.token_file.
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
                images: {type: array, items: {type: string}, description: "Each with a tag, a digest or both; 20,000 at most."}
                platforms: {type: array, items: {type: string}, description: Of the nodes.}
                partial: {type: boolean, description: "The listing is incomplete, so no image leaves the list."}
                clear: {type: boolean, description: Confirms that the list is to be empty.}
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
                  left: {type: integer, description: How many digests have left the list.}
                  skipped: {type: array, items: {$ref: "#/components/schemas/UnlistedImage"}, description: Images that cannot be kept here.}
                  failed:
                    type: array
                    items: {$ref: "#/components/schemas/UnlistedImage"}
                    description: Images that could not be looked up this time. Then no image leaves the list.
                  silent: {type: array, items: {type: string}, description: Members that get the list later.}
        "400":
          description: The order is invalid or has no image, and the list stays as it is.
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
            safe: {type: integer, description: A new node could pull them at its first attempt.}
            reasons: {type: object, additionalProperties: {type: integer}, description: How many of the others have each reason.}
            silent: {type: array, items: {type: string}, description: Members whose images are missing from these numbers.}
            at_risk:
              type: array
              description: The others, those that were used last first; 100 at most.
              items:
                type: object
                additionalProperties: false
                required: [image, last_use, reason, advice]
                properties:
                  image: {type: string}
                  last_use: {type: string, format: date-time, description: It may have been used up to six hours later.}
                  reason: {type: string}
                  detail: {type: string}
                  advice: {type: string, description: What to do about it.}
