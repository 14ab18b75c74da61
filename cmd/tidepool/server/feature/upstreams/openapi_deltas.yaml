components:
  schemas:
    Report:
      properties:
        saved_by_deltas_bytes: {allOf: [{$ref: "#/components/schemas/Count"}], description: "The bytes saved by receiving deltas instead of full
          layers."}
    Status:
      properties:
        deltas:
          type: object
          description: Layers received or sent as deltas since startup. Absent if there were none.
          additionalProperties: false
          required: [applied, failed, received_bytes, saved_bytes, made, sent_bytes]
          properties:
            applied: {allOf: [{$ref: "#/components/schemas/Count"}], description: Deltas from an upstream that produced a layer.}
            failed: {allOf: [{$ref: "#/components/schemas/Count"}], description: "Deltas that could not be used, so the layer was fetched in full."}
            received_bytes: {$ref: "#/components/schemas/Count"}
            saved_bytes: {allOf: [{$ref: "#/components/schemas/Count"}], description: The bytes saved compared with full layers.}
            made: {allOf: [{$ref: "#/components/schemas/Count"}], description: Deltas computed for other instances.}
            sent_bytes: {$ref: "#/components/schemas/Count"}
