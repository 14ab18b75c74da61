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
              schema: {x-type: inuse.Lists}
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
              x-type: inuse.ListOrder
              required: []
              x-fields:
                images: At most 20,000 images, each with a tag, a digest or both.
                platforms: The platforms of the nodes.
                partial: The listing is incomplete, so no image is removed from the list.
                clear: Confirms that the list is meant to be empty.
                details: Further facts about some of the images, by their text.
                details.*.observed: The digest is only what a pod reports, and new nodes request the tag.
                details.*.platforms: The platforms of the nodes that may run this image.
      responses:
        "200":
          description: The list is saved. Its images are fetched in the background.
          content:
            application/json:
              schema:
                x-type: inuse.ListReplaced
                x-fields:
                  left: How many digests were removed from the list.
                  skipped: Images that cannot be kept here.
                  failed: Images that could not be looked up this time. If there are any, no image is removed from the list.
                  silent: Members that get the list later.
        "400":
          description: The request is invalid or has no image that can be kept. No image has left the list.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
components:
  schemas:
    UnlistedImage: {x-type: inuse.ListedFail}
    Status:
      x-fields:
        outage: How many images in use would survive an outage of their registries, in the whole cluster.
        outage.safe: Images that a new node could pull on its first attempt.
        outage.reasons: The number of other images, by reason.
        outage.evicted: Occasional images that were used in the last 24 hours, but have been evicted. They are not part of in_use.
        outage.redundant: Safe images that would also survive the loss of any one cluster member.
        outage.important: Images that are listed or in regular use.
        outage.important_at_risk: How many of those are at risk, by reason.
        outage.silent: Members whose images are missing from these numbers.
        outage.at_risk: Up to 100 of the other images, listed and regularly used ones first.
        outage.at_risk[].last_use: The actual last use may be up to six hours later.
        outage.at_risk[].use: {enum: [listed, regular, occasional]}
        outage.at_risk[].advice: What to do about it.
        outage.at_risk[].one_part: false
