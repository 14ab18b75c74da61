components:
  schemas:
    Report:
      x-fields:
        saved_by_deltas_bytes: The bytes saved by receiving deltas instead of full layers.
    Status:
      x-fields:
        deltas: Layers received or sent as deltas since startup. Absent if there were none.
        deltas.applied: Deltas from an upstream that produced a layer.
        deltas.failed: Deltas that could not be used, so the layer was fetched in full.
        deltas.saved_bytes: The bytes saved compared with full layers.
        deltas.made: Deltas computed for other instances.
