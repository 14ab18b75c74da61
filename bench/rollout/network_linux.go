package main

import (
	"os/exec"
	"syscall"
)

// ownNetwork runs a program in a new network namespace.
func ownNetwork(cmd *exec.Cmd) error {
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	return nil
}
