package health

import (
	"slices"
	"testing"
)

func TestParseChecks(t *testing.T) {
	got := ParseChecks("[-] disk: full: no space\n[+] upstream a: ok\n[~] decisions: one\nand another\n")
	if want := []FailedCheck{{"disk", "full: no space", false}, {"decisions", "one; and another", true}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if got := ParseChecks("ok\n"); got != nil {
		t.Errorf("got %v for a healthy server, want none", got)
	}
}
