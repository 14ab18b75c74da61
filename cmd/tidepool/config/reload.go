package config

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// fixed are the keys that take effect only at a start. Each key below one of them does too.
var fixed = []string{"listen", "admin", "metrics", "data", "data_must_exist", "disk", "overcommit", "memory", "connections_per_client", "missing",
	"ranges", "fill", "scrub", "reload_on_change", "deltas.processors",
	"bucket.url", "bucket.cached", "bucket.endpoint", "bucket.region", "bucket.ca_file", "bucket.style", "bucket.storage_class", "bucket.kms_key",
	"bucket.google", "bucket.public_endpoint",
	"log", "cluster", "access.tls_cert", "access.tls_key", "access.client_ca", "access.forward_proxy", "access.audit"}

// NeedsRestart reports whether a change of a key, such as log.level, takes effect only at the next start.
func NeedsRestart(key string) bool {
	return slices.ContainsFunc(fixed, func(outer string) bool { return within(key, outer) })
}

// Over returns c for a server that was started with another configuration: keys that take effect only at a start have the
// values of then. waiting are those of them that c has other values for.
func (c Config) Over(started Config) (now Config, waiting []string) {
	now = c
	for _, key := range fixed {
		_, was, _ := lookup(reflect.ValueOf(&started).Elem(), key)
		_, is, _ := lookup(reflect.ValueOf(&now).Elem(), key)
		if !reflect.DeepEqual(was.Interface(), is.Interface()) {
			waiting = append(waiting, key)
			is.Set(was)
		}
	}
	return now, waiting
}

// protections are the keys without which a server lets in or serves more than with any value of them.
var protections = []string{"access.rules", "access.htpasswd", "access.tokens", "access.tls_cert", "access.client_ca", "admit.rules", "push.rules"}

// CheckAfter returns an error if c lacks a protection that a running server has. That is how a file looks that was cut off.
func (c Config) CheckAfter(running Config) error {
	has := func(c *Config, key string) bool {
		_, v, _ := lookup(reflect.ValueOf(c).Elem(), key)
		return v.Len() > 0
	}
	lost := slices.DeleteFunc(slices.Clone(protections), func(key string) bool { return has(&c, key) || !has(&running, key) })
	if len(lost) == 0 {
		return nil
	}
	return fmt.Errorf("it no longer has %s: restore the file if it was truncated, or restart tidepool if that is intended",
		strings.Join(lost, " or "))
}
