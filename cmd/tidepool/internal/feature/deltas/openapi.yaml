components:
  schemas:
    Report:
      properties:
        saved_by_deltas_bytes: {allOf: [{$ref: "#/components/schemas/Count"}], description: "What layers would have needed more than their deltas."}
    Status:
      properties:
        deltas:
          type: object
          description: "Layers that came or went as differences from older ones, since the start. It is missing if there were none."
          additionalProperties: false
          required: [applied, failed, received_bytes, saved_bytes, made, sent_bytes]
          properties:
            applied: {allOf: [{$ref: "#/components/schemas/Count"}], description: Deltas of an upstream that have given a layer.}
            failed: {allOf: [{$ref: "#/components/schemas/Count"}], description: Those that could not be used. The layer was fetched whole.}
            received_bytes: {$ref: "#/components/schemas/Count"}
            saved_bytes: {allOf: [{$ref: "#/components/schemas/Count"}], description: What the layers would have needed more.}
            made: {allOf: [{$ref: "#/components/schemas/Count"}], description: Deltas that were made for others.}
            sent_bytes: {$ref: "#/components/schemas/Count"}
