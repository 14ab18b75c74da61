package config

import "errors"

// ImagesInUse configures what is done so that the images in use survive an outage of their registries.
type ImagesInUse struct {
	Complete Completion `yaml:"complete" doc:"fetch their missing layers in the background: always, never, or unless traffic is restricted (auto)"`
	Prefetch bool       `yaml:"prefetch" doc:"also fetch the new image when a tag in use moves"`

	Lists map[string]*ImageList `yaml:"lists" doc:"lists of tidepool warm --list that can be replaced with their own token, by name"`
}

// ImageList lets a job replace one list of images in use, and do nothing else.
type ImageList struct {
	TokenFile string `yaml:"token_file" doc:"file with a secret of at least 16 characters, which the client listener accepts for this list"`
}

type (
	// Completion says when images in use are completed in the background.
	Completion string
	// Fallback says whether a tag may resolve to an earlier image during an outage.
	Fallback string
)

// Words returns the possible values.
func (Completion) Words() []string { return []string{"auto", "always", "never"} }

// Words returns the possible values.
func (Fallback) Words() []string { return []string{"auto", "never"} }

// UnmarshalText takes one of Words.
func (c *Completion) UnmarshalText(b []byte) error { return choose(c, b) }

// UnmarshalText takes one of Words.
func (f *Fallback) UnmarshalText(b []byte) error { return choose(f, b) }

// CompletesImages reports whether images in use are completed in the background. With auto they are, unless another setting shows that
// the operator wants no traffic that clients have not asked for.
func (c *Config) CompletesImages() bool { return c.CompletionOffBy() == "" }

// CompletionOffBy returns the setting that keeps images in use from being completed, or "".
func (c *Config) CompletionOffBy() string {
	switch {
	case c.InUse.Complete == "always":
	case c.InUse.Complete != "auto":
		return "in_use.complete: never"
	case c.Uplink.Price != 0:
		return "uplink.price"
	case c.Fill == "asked":
		return "fill: asked"
	case c.KeepVanished <= 0:
		return "keep_vanished: 0s"
	}
	return ""
}

func (l *loader) checkInUse() {
	if l.InUse.Prefetch && l.InUse.Complete == "never" {
		l.warn("in_use.prefetch", errors.New("it has no effect with complete: never: remove one of the two"))
	}
}
