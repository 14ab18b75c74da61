//go:build ignore

// Licences compares the licences of the modules that are linked into the release with the list in licences.txt, so that a
// new dependency, or one that changed its licence, shows in review.
//
//	go run .ci/licences.go [-write]
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

const list = ".ci/licences.txt"

// marks are phrases that tell a licence, the more special ones first. A licence that is not here is not known to be
// one that a binary may be shipped under: add it only after reading it.
var marks = []struct{ phrase, name string }{
	{"Apache License", "Apache-2.0"},
	{"Mozilla Public License Version 2.0", "MPL-2.0"},
	{"Mozilla Public License, version 2.0", "MPL-2.0"},
	{"Permission is hereby granted, free of charge", "MIT"},
	{"Permission to use, copy, modify, and/or distribute", "ISC"},
	{"Permission to use, copy, modify, and distribute", "ISC"},
	{"Neither the name", "BSD-3-Clause"},
	{"may be used to endorse", "BSD-3-Clause"},
	{"Redistribution and use in source and binary forms", "BSD-2-Clause"},
	{"free and unencumbered software released into the public domain", "Unlicense"},
}

// names are those of the files that licences are in.
var names = regexp.MustCompile(`(?i)^(un)?licen[cs]e|^copying`)

func main() {
	write := flag.Bool("write", false, "write the list instead of comparing with it")
	flag.Parse()
	if err := run(*write); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(write bool) error {
	found, err := licences()
	if err != nil {
		return err
	}
	if write {
		return os.WriteFile(list, []byte(found), 0o644)
	}
	known, err := os.ReadFile(list)
	if err != nil {
		return err
	}
	if string(known) != found {
		return fmt.Errorf("%s is not what is linked now:\n%srun bash .ci/run generate", list, found)
	}
	fmt.Print(found)
	return nil
}

// licences returns a line for each module of the released Linux binary, which has all those of the default one.
func licences() (string, error) {
	cmd := exec.Command("go", "list", "-deps", "-tags", "sigstore", "-f",
		"{{with .Module}}{{if not .Main}}{{.Path}} {{.Dir}}{{end}}{{end}}", "./cmd/tidepool")
	cmd.Env = append(os.Environ(), "GOOS=linux", "GOARCH=amd64", "CGO_ENABLED=0")
	cmd.Stderr = os.Stderr
	modules, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("go list: %w", err)
	}
	var lines strings.Builder
	var faults []error
	for _, module := range slices.Compact(slices.Sorted(strings.Lines(string(modules)))) {
		path, dir, _ := strings.Cut(strings.TrimSpace(module), " ")
		name, err := licence(dir)
		if err != nil {
			faults = append(faults, fmt.Errorf("%s: %w", path, err))
		}
		fmt.Fprintf(&lines, "%-12s %s\n", name, path)
	}
	return lines.String(), errors.Join(faults...)
}

// licence tells which licence the files in a module's root are about.
func licence(dir string) (string, error) {
	files, err := filepath.Glob(filepath.Join(dir, "*"))
	if err != nil {
		return "", err
	}
	for _, file := range files {
		if !names.MatchString(filepath.Base(file)) {
			continue
		}
		text, err := os.ReadFile(file)
		if err != nil {
			return "", err
		}
		plain := strings.Join(strings.Fields(string(text)), " ")
		for _, m := range marks {
			if strings.Contains(plain, m.phrase) {
				return m.name, nil
			}
		}
	}
	return "", fmt.Errorf("no licence that is known in %s", dir)
}
