package health

import (
	"slices"
	"testing"
)

func TestParseChecks(t *testing.T) {
	got := ParseChecks("[-] disk: full: no space left\n[+] upstream a: ok\n[~] decisions: one\nand another\n" +
		"[~] upstream b: login refused: cannot get credentials: x\n[~] upstream c: offline: x\n[~] rate limit of d: none; remedy: wait\n")
	want := []FailedCheck{
		{"disk", "full: no space left", false, DiskFull, ""},
		{"decisions", "one; and another", true, "", ""},
		{"upstream b", "login refused: cannot get credentials: x", true, CredentialsUnavailable, ""},
		{"upstream c", "offline: x", true, OfflineMode, ""},
		{"rate limit of d", "none", true, PullsDenied, "wait"},
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if got := ParseChecks("ok\n"); got != nil {
		t.Errorf("got %v for a healthy server, want none", got)
	}
}
