package config_test

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

func TestCommonSettings(t *testing.T) {
	file := func(text []byte) string {
		name := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(name, text, 0o600); err != nil {
			t.Fatal(err)
		}
		return name
	}
	newKey := func() []byte {
		public, _, _ := ed25519.GenerateKey(nil)
		der, _ := x509.MarshalPKIXPublicKey(public)
		return pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})
	}
	signedBy := func(key []byte) string {
		return "admit: {rules: [{on: 'docker.io/**', signed_by: [{key_file: " + file(key) + "}]}]}"
	}
	loginOf := func(user string) string {
		return "upstreams: {r.corp: {credentials: [{username: " + user + ", password_file: " + file([]byte(user)) + "}]}}"
	}
	key := newKey()
	for _, c := range []struct{ one, other, part string }{
		{"disk: 1GiB", "disk: 2GiB\nlisten: 127.0.0.1:6000", ""},
		{signedBy(key), signedBy(append(key, '\n')), ""},
		{signedBy(key), signedBy(newKey()), "admit.rules"},
		{loginOf("a"), loginOf("b"), ""},
		{loginOf("a"), "upstreams: {r.corp: {}}", "upstreams"},
		{"upstreams: {r.corp: {}}", "upstreams: {r.corp: {type: registry, access: shared, endpoints: ['https://near.corp'], fetches: 3}}", ""},
		{"upstreams: {r.corp: {}}", "upstreams: {r.corp: {push: true}}", "upstreams"},
		{"", "access: {pull_private: users}", ""},
		{"", "access: {pull_private: anyone}", "access.pull_private"},
		{"", "access: {open: true}", "access.open"},
		{"access: {rules: [{who: anyone, may: pull}]}", "access: {rules: [{who: 'network:10.0.0.0/8', may: pull}]}", "access.rules"},
		{"access: {issuers: {a: {issuer: 'https://a.corp'}}}", "access: {issuers: {a: {issuer: 'https://a.corp', keys_url: 'https://b.corp'}}}", ""},
		{"access: {issuers: {a: {issuer: 'https://a.corp'}}}", "access: {issuers: {a: {issuer: 'https://b.corp'}}}", "access.issuers"},
		{"", "tags: [{match: '**', fresh: 1h}]", "tags"},
	} {
		settingsOf := func(yaml string) map[string]string {
			l, err := load(t, yaml+"\nmemory: 1MiB", config.Inputs{})
			if err != nil {
				t.Fatal(err)
			}
			return l.CommonSettings()
		}
		other := settingsOf(c.other)
		for part, text := range settingsOf(c.one) {
			if differs := text != other[part]; differs != (part == c.part) {
				t.Errorf("%q and %q: %s differs: %t", c.one, c.other, part, differs)
			}
		}
	}
}
