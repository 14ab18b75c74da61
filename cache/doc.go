// Package cache stores container images from a [Source], in memory and on disk, so that each blob and manifest is downloaded only once.
// Clients that want the same blob at the same time share one download.
//
// It guarantees that a complete response has exactly the bytes that its digest names, and that nothing is stored before it is verified.
//
// # Using a cache
//
// [New] takes a Source and [Options]. Package proxy/upstream provides the Source for registries, and package proxy serves a cache to
// clients. References, digests and errors are documented in package cache/content. Most programs need only these methods:
//
//   - [Cache.Open] returns content as a [Blob], and [Cache.Stat] describes content without fetching it.
//   - [Cache.Images] lists the stored tags, and [Cache.Holds] reports whether a digest is stored.
//   - [Cache.Purge] deletes cached content. Package cache/warm prefetches and pins it.
//   - [Cache.Stats], [Cache.Health] and [Cache.Warning] are for monitoring.
//   - [Cache.Close] releases the data directory. It does not close the Source.
//
// The other methods, and most of the types, serve tidepool's own proxy, cluster and commands. All methods are safe for concurrent use.
//
// # Writing a Source
//
// A Source has two methods, which are called concurrently: Resolve describes an object, and Open also returns it in Answer.Body, which the
// cache closes. Ref.Kind says what is requested, and so what Answer.MediaType is:
//
//   - KindBlob, by Ref.Digest. It has no media type.
//   - KindManifest, by Ref.Tag or Ref.Digest; a Source must support both. It has the manifest's own media type.
//   - KindTags: a content.TagList as "application/json".
//   - KindReferrers: an image index of the manifests that refer to Ref.Digest, as content.TypeIndex; or content.ErrNotFound.
//
// Answer.Digest and Answer.Size always describe the whole object, even for a range. For a list, the digest is content.Sum of its bytes.
// A simple Source may ignore Want and return everything. Honoring Want.Off and Want.Known saves transfers; Answer.Off then says
// where the body begins.
//
// Errors must wrap content.ErrNotFound if there is no such object, content.ErrDenied if access is denied, and content.ErrUnavailable in an
// outage. Package proxy reports an error of no known kind as an internal error. Package cache/sourcetest tests a complete implementation.
package cache
