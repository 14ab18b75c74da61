package cli

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

func TestCommandsFindThePackagedServicesDirectory(t *testing.T) {
	const packaged = "listen: 127.0.0.1:5000"
	service := t.TempDir()
	own := config.Default().Data
	for name, c := range map[string]struct{ file, text, service, want string }{
		"the package's file":     {serviceConfig, packaged, service, service},
		"it sets data":           {serviceConfig, "data: /srv/tidepool", service, "/srv/tidepool"},
		"a user's file":          {"/home/ann/tidepool.yaml", packaged, service, own},
		"a host without service": {serviceConfig, packaged, filepath.Join(service, "none"), own},
	} {
		cfg, err := config.Load(config.Inputs{File: "-", Stdin: strings.NewReader(c.text)})
		if err != nil {
			t.Fatal(err)
		}
		cfg.File = c.file
		if got, isGuess := dataDirectory(cfg, c.service); got != c.want || isGuess != (c.want == own) {
			t.Errorf("%s: got %s (a guess: %t), want %s", name, got, isGuess, c.want)
		}
	}
}
