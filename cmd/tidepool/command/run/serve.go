package run

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	stdlog "log"
	"os"
	"os/signal"
	"runtime/debug"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"go.uber.org/zap"
	"go.uber.org/zap/buffer"
	"go.uber.org/zap/zapcore"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/logwriter"
)

func serveCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:        "serve",
		SuggestFor: []string{"run", "start", "server", "up"},
		Short:      "Run the server",
		Long: "Run the server until it receives SIGTERM or SIGINT. SIGHUP and tidepool reload make it reload its configuration.\n\nEvery flag is " +
			"also a key of the configuration file and a TIDEPOOL_ environment variable. Flags override environment variables, which override the file. " +
			"tidepool config example explains the file.",
		Args: cobra.NoArgs,
	}
	load := cli.ConfigFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		cfg, err := load()
		if err != nil {
			cli.Warn(cmd, cfg.Warnings)
			return startError(err, cfg.FilesMissing)
		}
		log, lines, level := logger(cfg.Log, cmd.ErrOrStderr())
		defer lines.Close()
		// Go ends a program that writes to a closed pipe on stderr. Here only the log is lost.
		signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
		// net/http's client logs unexpected data of servers there, unfiltered.
		stdlog.SetOutput(io.Discard)
		logStartup(cfg, log)
		ctx, stop := context.WithCancel(cmd.Context())
		defer stop()
		go releaseIdleMemory(ctx)
		// Go ends a program that crashes with the exit status 2, which says that the configuration is wrong. A signal says that it crashed.
		debug.SetTraceback("crash")
		if err := system.NoCoreFile(); err != nil {
			log.Warn("a crash may leave a core file", zap.Error(err))
		}
		return serve(ctx, cfg.Config, log, server.Environment{Dropped: lines.Dropped, Build: cli.Build(), LogLevel: level},
			cmd.OutOrStdout(), newReloader(load, cfg, log))
	}
	return cmd
}

// startError returns why a server does not start. A file or a volume that is missing may be there a moment later, so that is not a
// wrong configuration, after whose exit code systemd does not try again.
func startError(err error, isMissing bool) error {
	if isMissing {
		return errors.New(cli.ErrorText(err))
	}
	return err
}

// serve runs until ctx ends, and then stops in good order.
func serve(ctx context.Context, cfg config.Config, log *zap.Logger, w server.Environment, out io.Writer, again *reloader) error {
	w.Reload = again.request
	r, err := server.Start(ctx, cfg, log, w)
	if err != nil {
		return startError(err, errors.Is(err, fs.ErrNotExist) || errors.Is(err, os.ErrDeadlineExceeded))
	}
	greeting := logwriter.New(out, func(uint64) []byte { return nil }) // who does not read it must not keep us from ending
	defer greeting.Close()
	printBanner(greeting, r, cfg)
	until, stop := context.WithCancel(ctx)
	go func() { // The shutdown does not wait for this, because the configuration file may be on a volume that hangs.
		if again.run(until, r) {
			stop()
		}
	}()
	err = r.Wait(until)
	stop()
	return errors.Join(err, r.Stop(context.WithoutCancel(ctx)))
}

// logger returns the logger for a configuration, its writer, which the caller must close, and its level, which can be changed.
// No line is dropped while out takes them, because an incomplete access log proves nothing.
func logger(c config.Log, out io.Writer) (*zap.Logger, *logwriter.Writer, *zap.AtomicLevel) {
	encoder := form(c)
	level, err := zapcore.ParseLevel(string(c.Level))
	if err != nil {
		level = zapcore.InfoLevel // of a Config that Load did not make
	}
	lines := logwriter.New(out, func(dropped uint64) []byte { return gap(encoder, dropped) })
	changeable := zap.NewAtomicLevelAt(level)
	return zap.New(zapcore.NewCore(encoder, lines, changeable)), lines, &changeable
}

// form returns the encoder for the log's format.
func form(c config.Log) zapcore.Encoder {
	keys := zap.NewProductionEncoderConfig()
	keys.NameKey, keys.EncodeTime, keys.EncodeDuration = "component", zapcore.ISO8601TimeEncoder, zapcore.StringDurationEncoder
	if c.Format == "json" {
		return zapcore.NewJSONEncoder(keys)
	}
	keys.TimeKey, keys.LevelKey, keys.NameKey = zapcore.OmitKey, zapcore.OmitKey, zapcore.OmitKey
	return consoleEncoder{zapcore.NewConsoleEncoder(keys)}
}

// consoleEncoder writes the time, the level and the component before the message. zap's own encoder formats them by fmt,
// which takes as long as all the rest of a line.
type consoleEncoder struct{ zapcore.Encoder }

func (c consoleEncoder) Clone() zapcore.Encoder { return consoleEncoder{c.Encoder.Clone()} }

func (c consoleEncoder) EncodeEntry(e zapcore.Entry, fields []zapcore.Field) (*buffer.Buffer, error) {
	var space [128]byte
	line := e.Time.AppendFormat(space[:0], "2006-01-02T15:04:05.000Z0700")
	for _, part := range []string{e.Level.String(), e.LoggerName, e.Message} {
		if part != "" {
			line = append(append(line, '\t'), part...)
		}
	}
	e.Message = string(line)
	return c.Encoder.EncodeEntry(e, fields)
}

// gap returns the line that reports dropped lines.
func gap(encoder zapcore.Encoder, dropped uint64) []byte {
	line, err := encoder.EncodeEntry(zapcore.Entry{
		Level: zap.WarnLevel, Time: time.Now(), LoggerName: "log",
		Message: "log lines were dropped because the log's reader is too slow",
	}, []zap.Field{zap.Uint64("dropped", dropped)})
	if err != nil {
		return nil // of a number in a buffer: there is nothing to fail
	}
	return line.Bytes()
}

// logStartup logs the version and warnings.
func logStartup(cfg config.Loaded, log *zap.Logger) {
	for _, w := range cfg.Warnings {
		log.Warn(w)
	}
	file := cmp.Or(cfg.File, "none")
	b := cli.Build()
	log.Info("starting", zap.String("version", b.Version), zap.String("go", b.Go), zap.String("config", file))
	adaptGCPercent(os.Getenv("GOGC"))
	warnMemory(os.DirFS("/"), cfg.Memory, log)
	if limit, ok := limitMemory(os.DirFS("/"), os.Getenv("GOMEMLIMIT")); ok {
		log.Info("memory limit taken from the cgroup", zap.Stringer("limit", config.Size(limit)))
	}
	if cli.InContainer() && cfg.Origin("admin") == (config.Origin{}) {
		log.Info("the web UI is reachable only inside this container: set TIDEPOOL_ADMIN=:5001, and publish it with -p 127.0.0.1:5001:5001")
	}
}

// printBanner prints the addresses and how to use them.
func printBanner(out io.Writer, r *server.Server, cfg config.Config) {
	clients, admin, metrics := clientURL(cfg, r.Addr.String()), "off", ""
	if r.AdminAddr != nil {
		admin = "http://" + server.Reachable(r.AdminAddr.String())
		admin += "\n  web UI      " + admin + "/"
	}
	if r.MetricsAddr != nil {
		metrics = "\n  metrics     http://" + server.Reachable(r.MetricsAddr.String()) + "/metrics"
	}
	fmt.Fprintf(out, `tidepool %[1]s serves pulls
  clients     %[2]s
  admin       %[3]s%[5]s
  data        %[4]s
  docker      "registry-mirrors": ["%[2]s"]     in /etc/docker/daemon.json
  containerd  tidepool setup containerd --write --address %[2]s
To configure other clients: tidepool setup --help
`, cli.Build().Version, clients, admin, cfg.Data, metrics)
}
