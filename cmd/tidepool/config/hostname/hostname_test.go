package hostname

import (
	"slices"
	"testing"
)

func TestOnlyTheDefaultPortIsAnotherSpelling(t *testing.T) {
	preferred := Preferred([]string{"apps", "both.test", "both.test:443", "docker.io", "port.test:443"})
	for name, want := range map[string]string{
		"both.test": "both.test", "both.test:443": "both.test:443", "port.test": "port.test:443", "other.test:443": "other.test",
		"registry-1.docker.io:443": "docker.io", "other.test:8443": "other.test:8443", "apps:443": "apps:443",
	} {
		if got := preferred(name); got != want {
			t.Errorf("%s is spelled %s, want %s", name, got, want)
		}
		if name != want && !slices.Contains(others(want), name) {
			t.Errorf("the other names of %s are %q, want %s among them", want, others(want), name)
		}
		if !slices.Contains(Spellings(name+"/app", want+"/**"), want+"/app") {
			t.Errorf("a rule for %s does not apply to %s", want, name)
		}
	}
}
