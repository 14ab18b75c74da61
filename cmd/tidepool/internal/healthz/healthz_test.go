package healthz

import (
	"slices"
	"testing"
)

func TestFailures(t *testing.T) {
	got := Failures("[-] disk: full: no space\n[+] upstream a: ok\n[~] decisions: one\nand another\n")
	if want := []Failure{{"disk", "full: no space", false}, {"decisions", "one; and another", true}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if got := Failures("ok\n"); got != nil {
		t.Errorf("got %v for a healthy server, want none", got)
	}
}
