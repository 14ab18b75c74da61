//go:build !linux

package main

import (
	"errors"
	"os/exec"
)

func ownNetwork(*exec.Cmd) error { return errors.New("this needs the network namespaces of Linux") }
