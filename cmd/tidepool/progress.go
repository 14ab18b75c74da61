package main

import (
	"fmt"
	"strings"

	"github.com/vbauerster/mpb/v8"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
)

// progress shows the progress of images: a bar for each running one, a line for each finished one.
type progress struct {
	*bars
	running map[string]*mpb.Bar
}

// event shows an event, and reports whether it was the image's last.
func (p progress) event(e server.WarmEvent) (last bool) {
	bar := p.running[e.Image]
	switch {
	case e.State == "started":
		return false
	case e.State == "moving":
		if bar == nil {
			bar = p.add(printable(e.Image), e.Total)
			p.running[e.Image] = bar
		}
		bar.SetCurrent(e.Have)
		return false
	case bar != nil:
		remove(bar)
		delete(p.running, e.Image)
	}
	p.say("%s", line(e))
	return true
}

// end removes what is left.
func (p progress) end() {
	for _, bar := range p.running {
		remove(bar)
	}
	p.all.Wait()
}

// line returns the result of an image.
func line(e server.WarmEvent) string {
	text := printable(e.Image) + ": "
	switch e.State {
	case "failed":
		return text + "failed: " + printable(e.Error)
	case "unchanged":
		text += "unchanged"
	default:
		text += fmt.Sprintf("%s, %s of %s fetched", printable(e.State), size(e.Bytes), size(e.Total))
	}
	if e.Pinned {
		text += ", pinned"
	}
	if e.Digest != "" {
		text += ", " + printable(e.Digest)
	}
	if len(e.Missing) > 0 {
		text += "; the registry does not have " + printable(strings.Join(e.Missing, ", "))
	}
	return text
}

func positive(n int64) uint64 { return uint64(max(0, n)) }
