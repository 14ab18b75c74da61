// Package docs embeds the manual, so that it can be shipped to air-gapped sites.
package docs

import "embed"

// Pages are the files of the manual.
//
//go:embed *.md */*.md
var Pages embed.FS

// Images are its diagrams, under images/. Screenshots are left out, to keep the binary small.
//
//go:embed images/*.svg
var Images embed.FS
