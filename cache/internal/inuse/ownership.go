package inuse

// ring is what Peers may implement in addition. Unlike Policy.Owns, it depends neither on who can reach whom nor on the upstream's access
// mode, so members with the same RingID count each image exactly once.
type ring interface {
	IsFirst(Ref) bool
	RingID() string
}

func (u *Tracker) isFirstOnRing(ref Ref) bool {
	if r, ok := u.options.Peers.(ring); ok {
		return r.IsFirst(ref)
	}
	return u.policy.Owns(ref)
}

func (u *Tracker) ringID() string {
	if r, ok := u.options.Peers.(ring); ok {
		return r.RingID()
	}
	return ""
}

// owns reports whether this member does the background work for a name or a part. With access: caller, every member asks the registry for
// its own clients, but only one has to complete an image.
func (u *Tracker) owns(ref Ref) bool {
	if u.policy.ByCaller(ref.Registry) {
		return u.isFirstOnRing(ref)
	}
	return u.policy.Owns(ref)
}

// isOnlyForCallers reports whether a registry has to confirm each client's permission, so that nothing of it is served in an outage.
func (u *Tracker) isOnlyForCallers(registry string) bool {
	return u.policy.ByCaller(registry) && !u.policy.SavesGrants(registry)
}
