package docs

import (
	"io/fs"
	"strings"
	"testing"
)

// pages returns the text of the manual by file name.
func pages(t *testing.T) map[string]string {
	t.Helper()
	entries, err := fs.ReadDir(Pages, ".")
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]string{}
	for _, entry := range entries {
		text, err := Pages.ReadFile(entry.Name())
		if err != nil {
			t.Fatal(err)
		}
		all[entry.Name()] = string(text)
	}
	return all
}

// TestSearchTerms checks that the words operators search for appear, unbroken by a line end, on the page that answers them.
func TestSearchTerms(t *testing.T) {
	all := pages(t)
	for page, terms := range map[string][]string{
		"access.md":          {"authentication", "SSO", "LDAP is not supported", "allowlist"},
		"backup.md":          {"backup", "rollback"},
		"cache.md":           {"TTL", "refresh", "invalidate"},
		"cluster.md":         {"replication", "high availability"},
		"hosting.md":         {"retention", "garbage collection", "rollback", "quotas per user or repository are not supported"},
		"monitoring.md":      {"hit rate", "latency", "web UI"},
		"new-images.md":      {"quarantine", "vulnerability", "allowlist"},
		"operations.md":      {"environment variable"},
		"rate-limits.md":     {"quota"},
		"tls.md":             {"mTLS", "self-signed"},
		"troubleshooting.md": {"ImagePullBackOff", "toomanyrequests", "x509", "stale", "slow"},
		"upgrade.md":         {"downgrade"},
		"upstreams.md":       {"proxy cache", "allowlist"},
	} {
		for _, term := range terms {
			// Acronyms must match in case, or "SSO" would be found in "processor".
			if !strings.Contains(all[page], term) && !strings.Contains(strings.ToLower(all[page]), term) {
				t.Errorf("a search for %q does not find %s", term, page)
			}
		}
	}
}

// TestIndex checks that every page can be reached from the index.
func TestIndex(t *testing.T) {
	all := pages(t)
	for name := range all {
		if name != "README.md" && !strings.Contains(all["README.md"], "]("+name+")") {
			t.Errorf("docs/README.md does not link to %s", name)
		}
	}
}
