package cli

import (
	"fmt"
	"io"

	"github.com/vbauerster/mpb/v8"
	"github.com/vbauerster/mpb/v8/decor"
)

// Bars shows progress on a terminal. Elsewhere it only prints what is said.
type Bars struct {
	out   io.Writer
	All   *mpb.Progress
	Drawn bool
}

// NewBars returns progress bars that draw on out.
func NewBars(out io.Writer) *Bars {
	b := &Bars{out: out, Drawn: OnTerminal(out)}
	if !b.Drawn {
		out = io.Discard
	}
	b.All = mpb.New(mpb.WithOutput(out), mpb.WithWidth(40))
	return b
}

// Say prints a line above the bars.
func (b *Bars) Say(format string, args ...any) {
	out := b.out
	if b.Drawn {
		out = b.All
	}
	_, _ = fmt.Fprintf(out, format+"\n", args...) // what cannot be shown is no failure
}

// Add shows a bar for so many bytes.
func (b *Bars) Add(name string, total int64) *mpb.Bar {
	return b.All.AddBar(total,
		mpb.PrependDecorators(decor.Name(name, decor.WCSyncSpaceR)),
		mpb.AppendDecorators(decor.CountersKibiByte("% .1f / % .1f"), decor.Name(" "),
			decor.AverageSpeed(decor.SizeB1024(0), "% .1f")))
}

// RemoveBar removes a bar.
func RemoveBar(x *mpb.Bar) {
	x.Abort(true)
	x.Wait()
}
