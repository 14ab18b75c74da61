# This part is added to proxy/admin/openapi.yaml.
components:
  schemas:
    Status:
      x-fields:
        vanished: Tags that were deleted upstream, and of which this cache has a copy.
        vanished.images: The 100 most recently pulled, at most.
        vanished.images[].since: When the deletion was noticed.
        vanished.images[].refused: The registry denies access to the repository, as Docker Hub does for deleted ones.
        vanished.images[].state: {enum: [pinned, kept, evictable], description: Whether the image is safe from eviction.}
        vanished.images[].until: When the image leaves this list. Absent while it is pinned.
        vanished.images[].served: Whether clients get the image by its tag.
        vanished.images[].login: The identity of the last client that pulled it.
        vanished.images[].client: That client's address. Without access.rules, other hosts see only its network.
