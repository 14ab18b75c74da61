//go:build !linux

package programtest

import (
	"os"
	"os/exec"
)

// endWithParent does nothing. The program stays in this process group, so that an interrupt at the terminal ends it.
func endWithParent(*exec.Cmd) {}

func kill(p *os.Process) { _ = p.Kill() } // it may have ended
