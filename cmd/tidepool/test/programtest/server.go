package programtest

import (
	"cmp"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// Server is a `tidepool serve` that knows nothing of this machine's configuration. Only Dir must be set. A Server that has ended can be
// started again, with the same addresses and data.
type Server struct {
	*Process // nil before the first start

	Dir    string   // its home directory, which also has its log and its configuration
	Binary string   // "": that of Binary
	Data   string   // "": "data" in Dir
	Listen string   // the address for clients; "": a free one on loopback
	Admin  string   // the address for operators; "": a free one on loopback
	Config string   // the text of its configuration file; "": it has none
	Flags  []string // further ones
	Env    []string // further variables
	Under  []string // a command that runs the program, such as nsenter and its flags
}

// Command fills in the fields that are empty, writes the configuration, and returns the command that runs the server.
func (s *Server) Command() (cmd *exec.Cmd, err error) {
	if s.Dir == "" {
		return nil, errors.New("a Server needs a Dir")
	}
	if err := errors.Join(os.MkdirAll(s.Dir, 0o700), fill(&s.Binary, Binary),
		fill(&s.Listen, origintest.FreeAddress), fill(&s.Admin, origintest.FreeAddress)); err != nil {
		return nil, err
	}
	s.Data = cmp.Or(s.Data, filepath.Join(s.Dir, "data"))
	line := slices.Concat(s.Under, []string{s.Binary, "serve", "--listen", s.Listen, "--admin", s.Admin, "--data", s.Data}, s.Flags)
	if s.Config != "" {
		file := filepath.Join(s.Dir, "config.yaml")
		if err := os.WriteFile(file, []byte(s.Config), 0o600); err != nil {
			return nil, err
		}
		line = append(line, "--config", file)
	}
	cmd = exec.Command(line[0], line[1:]...)
	cmd.Env = append(Environment(s.Dir), s.Env...)
	return cmd, nil
}

func fill(field *string, value func() (string, error)) (err error) {
	if *field == "" {
		*field, err = value()
	}
	return err
}

// Environment returns the variables of a tidepool that finds no configuration but what is in the directory home.
func Environment(home string) []string {
	return []string{"PATH=" + os.Getenv("PATH"), "HOME=" + home, "XDG_CONFIG_HOME=" + home, "XDG_CACHE_HOME=" + home}
}

// Launch starts the server and returns at once.
func (s *Server) Launch() error {
	cmd, err := s.Command()
	if err != nil {
		return err
	}
	s.Process, err = Start(cmd, filepath.Join(s.Dir, "log"))
	return err
}

// Start starts the server and waits until it is ready. After an error it does not run.
func (s *Server) Start(ctx context.Context) error {
	if err := s.Launch(); err != nil {
		return err
	}
	err := s.Await(ctx, "tidepool is ready", func() bool { return Ready(s.Admin) })
	if err != nil {
		s.Kill()
	}
	return err
}
