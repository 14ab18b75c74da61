package config

import (
	"fmt"
	"strings"
	"time"

	"github.com/netresearch/go-cron"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/imagename"
	"github.com/tidepool-oci/tidepool/cache/warm"
)

// WarmRule is a list of images that are fetched on a schedule.
type WarmRule struct {
	Images    []Image    `yaml:"images" doc:"images, with a tag, a range of versions (app:~1.4) or a pattern (app:v1.*)"`
	Every     Duration   `yaml:"every" doc:"how often the images are fetched, starting at startup"`
	Cron      Cron       `yaml:"cron" doc:"schedule, instead of every: minute hour day month weekday, in this host's time zone"`
	Windows   []Hours    `yaml:"windows" doc:"times of day outside of which nothing is requested"`
	Platforms []Platform `yaml:"platforms" doc:"platforms to fetch: linux/amd64, linux/arm/v7 (default: all)"`
	Referrers Referrers  `yaml:"referrers" doc:"when to look up signatures, attestations and SBOMs: once (per image), always or never"`
	Newest    int        `yaml:"newest" doc:"how many of the matching tags to fetch, newest first; 0 means all"`
	Pin       bool       `yaml:"pin" doc:"never evict these images"`
}

// Image is an image or a range of images, as imagename.Parse reads it.
type Image string

// UnmarshalText refuses what is not an image.
func (i *Image) UnmarshalText(b []byte) error {
	text := strings.TrimSpace(string(b))
	if _, err := imagename.Parse(text); err != nil {
		return err
	}
	*i = Image(text)
	return nil
}

// registry returns the registry in i; "" if it has none.
func (i Image) registry() string {
	item, err := imagename.Parse(string(i))
	first, _, more := strings.Cut(item.Name, "/")
	if err != nil || !more || !content.IsHost(first) {
		return ""
	}
	return first
}

// Platform is os/architecture or os/architecture/variant.
type Platform warm.Platform

// UnmarshalText reads a platform.
func (p *Platform) UnmarshalText(b []byte) error {
	if len(listed(string(b))) > 1 {
		return fmt.Errorf("%q lists several platforms: write [linux/amd64, linux/arm64]", b)
	}
	read, err := warm.ParsePlatform(strings.ToLower(string(b)))
	*p = Platform(read)
	return err
}

// MarshalText writes p as docker does.
func (p Platform) MarshalText() ([]byte, error) { return []byte(warm.Platform(p).String()), nil }

// referrers maps the words to their meaning.
var referrers = map[Referrers]warm.Referrers{
	"": warm.ReferrersOnce, "once": warm.ReferrersOnce, "always": warm.ReferrersAlways, "never": warm.ReferrersNever,
}

// Mean returns the meaning of r.
func (r Referrers) Mean() warm.Referrers { return referrers[r] }

// Cron is a schedule as in crontab(5).
type Cron string

// UnmarshalText reads five fields, or a word such as @daily.
func (c *Cron) UnmarshalText(b []byte) error {
	if _, err := cron.ParseStandard(string(b)); err != nil {
		return fmt.Errorf("%q is not a schedule: write minute, hour, day, month and weekday, as in 30 2 * * *, or @daily (%w)", b, err)
	}
	*c = Cron(b)
	return nil
}

// Hours are a part of every day, by the clock of this machine.
type Hours struct {
	From Clock `yaml:"from" doc:"start time: 22:00"`
	To   Clock `yaml:"to" doc:"end time: 06:00; a time before from means the next day"`
}

// Rules returns the images to fetch, and when.
func (c Config) Rules() []warm.Rule {
	var all []warm.Rule
	for _, w := range c.Warm {
		r := warm.Rule{Referrers: w.Referrers.Mean(), Newest: w.Newest, Next: w.next()}
		for _, i := range w.Images {
			r.Images = append(r.Images, string(i))
		}
		for _, p := range w.Platforms {
			r.Platforms = append(r.Platforms, warm.Platform(p))
		}
		if w.Pin {
			r.Owner = warm.RulesOwner
		}
		if len(w.Windows) > 0 {
			r.Open = func(now time.Time) (bool, time.Time) { return open(w.Windows, now) }
		}
		all = append(all, r)
	}
	return all
}

// next returns when a rule is due.
func (w WarmRule) next() func(last time.Time) time.Time {
	if schedule, err := cron.ParseStandard(string(w.Cron)); w.Cron != "" && err == nil {
		return func(time.Time) time.Time { return schedule.Next(time.Now()) }
	}
	return func(last time.Time) time.Time {
		switch {
		case last.IsZero():
			return time.Now()
		case w.Every == 0:
			return time.Time{}
		}
		return last.Add(time.Duration(w.Every))
	}
}

// open reports whether a time is within one of the windows, and when that changes.
func open(windows []Hours, now time.Time) (inside bool, until time.Time) {
	clock := Clock(now.Hour()*60 + now.Minute())
	for _, w := range windows {
		if inTime(clock, w.From, w.To) {
			return true, next(now, w.To)
		}
		if begins := next(now, w.From); until.IsZero() || begins.Before(until) {
			until = begins
		}
	}
	return false, until
}

// inTime reports whether a time of the day is between two others, the second of which may be on the next day.
func inTime(clock, from, to Clock) bool {
	if from < to {
		return from <= clock && clock < to
	}
	return clock >= from || clock < to
}

// next returns when, after now, it is a time of the day.
func next(now time.Time, at Clock) time.Time {
	t := time.Date(now.Year(), now.Month(), now.Day(), int(at)/60, int(at)%60, 0, 0, now.Location())
	if !t.After(now) {
		t = time.Date(now.Year(), now.Month(), now.Day()+1, int(at)/60, int(at)%60, 0, 0, now.Location())
	}
	return t
}

func (l *loader) checkWarm() {
	for i, w := range l.Warm {
		key := fmt.Sprintf("warm[%d]", i)
		switch {
		case len(w.Images) == 0:
			l.wrong(key, "specify images: images: [alpine:3]")
		case w.Every > 0 && w.Cron != "":
			l.wrong(key+".cron", "set either every or cron, not both")
		case w.Every > 0 && time.Duration(w.Every) < time.Minute:
			l.wrong(key+".every", "each run queries the upstream for each image: write 1m or more")
		case w.Newest < 0:
			l.wrong(key+".newest", "expected a number of tags, or 0 for all of them")
		}
		for j, image := range w.Images {
			if r := image.registry(); r != "" && !l.known(r) && !l.AnyUpstream {
				l.wrong(fmt.Sprintf("%s.images[%d]", key, j), "%q cannot be fetched: the upstream %q is not configured", image, r)
			}
		}
		for j, h := range w.Windows {
			if h.From == h.To {
				l.wrong(fmt.Sprintf("%s.windows[%d]", key, j), "it begins when it ends: leave it out for the whole day")
			}
		}
	}
}
