package textfile

import (
	"errors"
	"fmt"
	"os"
	"testing"
)

// This is what a shell passes for --htpasswd <(cat users).
func TestPipeKeepsItsContent(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	_, err = w.WriteString("secret")
	if err = errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	name := fmt.Sprint("/dev/fd/", r.Fd())
	for i := range 3 {
		if got, err := ReadSecret(name); string(got) != "secret" || err != nil {
			t.Errorf("read %d: got %q and %v, want the pipe's content", i+1, got, err)
		}
	}
}
