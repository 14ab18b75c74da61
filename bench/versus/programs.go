package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
)

// record profiles pid and its children with perf into a file of dir named after what is done, until it is called off.
func record(dir, what string, pid int) (stop func() error, err error) {
	name := strings.Map(func(r rune) rune {
		if strings.ContainsRune(" ,/'", r) {
			return '-'
		}
		return r
	}, what)
	file := filepath.Join(dir, name+".perf")
	for i := 2; exists(file); i++ {
		file = filepath.Join(dir, fmt.Sprintf("%s-%d.perf", name, i))
	}
	stop, err = rig.Profile(file, family(pid)...)
	time.Sleep(time.Second) // perf takes a moment to attach
	return stop, err
}

func exists(file string) bool {
	_, err := os.Lstat(file)
	return err == nil
}

// lastLine is the last line of what a program said, without its end.
func lastLine(b []byte) string {
	s := strings.TrimSpace(string(b))
	return s[strings.LastIndexByte(s, '\n')+1:]
}
