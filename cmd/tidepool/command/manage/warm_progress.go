package manage

import (
	"fmt"
	"strings"

	"github.com/vbauerster/mpb/v8"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/pins"
)

// progress shows the progress of images: a bar for each running one, a line for each finished one.
type progress struct {
	*cli.Bars
	running map[string]*mpb.Bar
}

// event shows an event, and reports whether it was the image's last.
func (p progress) event(e pins.WarmEvent) (last bool) {
	bar := p.running[e.Image]
	switch {
	case e.State == "started":
		return false
	case e.State == "moving":
		if bar == nil {
			bar = p.Add(cli.Printable(e.Image), e.Total)
			p.running[e.Image] = bar
		}
		bar.SetCurrent(e.Have)
		return false
	case bar != nil:
		cli.RemoveBar(bar)
		delete(p.running, e.Image)
	}
	p.Say("%s", line(e))
	return true
}

// end removes what is left.
func (p progress) end() {
	for _, bar := range p.running {
		cli.RemoveBar(bar)
	}
	p.All.Wait()
}

// line returns the result of an image.
func line(e pins.WarmEvent) string {
	text := cli.Printable(e.Image) + ": "
	switch e.State {
	case "failed":
		return text + "failed: " + cli.Printable(e.Error)
	case "unchanged":
		text += "unchanged"
	default:
		text += fmt.Sprintf("%s, %s of %s fetched", cli.Printable(e.State), cli.Size(e.Bytes), cli.Size(e.Total))
	}
	if e.Pinned {
		text += ", pinned"
	}
	if e.Digest != "" {
		text += ", " + cli.Printable(e.Digest)
	}
	if len(e.Missing) > 0 {
		text += "; the registry does not supply " + cli.Printable(strings.Join(e.Missing, ", "))
	}
	return text
}
