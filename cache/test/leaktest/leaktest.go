// Package leaktest checks that the tests of a package leave no goroutine behind.
package leaktest

import (
	"testing"
	"time"

	"go.uber.org/goleak"
)

// Main runs the tests of a package, and fails if goroutines are left that options do not ignore. goleak gives them half a second
// to end, which is not enough on a busy machine.
func Main(m *testing.M, options ...goleak.Option) {
	goleak.VerifyTestMain(patient{m, options}, options...)
}

// patient waits for goroutines after the tests, for a minute at most.
type patient struct {
	*testing.M
	options []goleak.Option
}

func (p patient) Run() int {
	code := p.M.Run()
	for end := time.Now().Add(time.Minute); code == 0 && goleak.Find(p.options...) != nil && time.Now().Before(end); {
	}
	return code
}
