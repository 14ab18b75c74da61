package cache

// Restricts reports whether a recall or an admit rule could decide what clients get for ref. A recall names digests, which any repository
// may have.
func (c *Cache) Restricts(ref Ref) bool {
	return c.resolver.Restricts(ref)
}
