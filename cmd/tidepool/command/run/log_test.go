package run

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

// The line about missing lines looks like the others, whatever their form and level.
func TestGapIsALineOfTheLog(t *testing.T) {
	for format, want := range map[config.LogFormat][]string{
		"json":    {`"level":"warn"`, `"component":"log"`, `"dropped":7}`},
		"console": {"\twarn\tlog\t", `{"dropped": 7}`},
	} {
		got := string(gap(form(config.Log{Level: "error", Format: format}), 7))
		for _, part := range want {
			if strings.Count(got, "\n") != 1 || !strings.Contains(got, part) {
				t.Errorf("%s: %q does not say %s", format, got, part)
			}
		}
	}
}

func TestLogEscapesControlCharacters(t *testing.T) {
	for _, format := range []config.LogFormat{"json", "console"} {
		var out strings.Builder
		log, lines, _ := logger(config.Log{Level: "info", Format: format}, &out)
		log.Info("key \x1b[2J", zap.String("user_agent", "é\u009b31m\u202e"))
		lines.Close()
		if got := out.String(); !strings.Contains(got, `key \u001b[2J`) || !strings.Contains(got, `"é\u009b31m\u202e"`) {
			t.Errorf("%s: got %q, want it escaped", format, got)
		}
	}
}

// BenchmarkLogLine is a line of the access log, written at once by who logs it, and by way of a sink: at 20,000 lines a
// second, which is what the client listener answers, for it depends on how many come together what writing them costs.
func BenchmarkLogLine(b *testing.B) {
	fields := []zap.Field{zap.String("method", "GET"), zap.String("registry", "docker.io"), zap.String("repo", "library/app"),
		zap.String("digest", "sha256:"+strings.Repeat("0", 64)), zap.Int("status", 200), zap.Int64("bytes", 1000),
		zap.Float64("duration_s", .000123), zap.String("tier", "memory"), zap.String("client", "127.0.0.1")}
	for name, open := range map[string]func(b *testing.B) io.WriteCloser{"file": logFile, "pipe": logPipe} {
		bench := func(b *testing.B, log *zap.Logger) {
			defer cpuTime(b)()
			for i := 1; b.Loop(); i++ {
				log.Info("request", fields...)
				if i%100 == 0 {
					time.Sleep(5 * time.Millisecond)
				}
			}
		}
		b.Run(name+"/at once", func(b *testing.B) {
			out := open(b)
			defer out.Close()
			bench(b, zap.New(zapcore.NewCore(form(config.Log{Format: "json"}), zapcore.Lock(zapcore.AddSync(out)), zap.InfoLevel)))
		})
		b.Run(name+"/sink", func(b *testing.B) {
			out := open(b)
			defer out.Close()
			log, lines, _ := logger(config.Log{Level: "info", Format: "json"}, out)
			bench(b, log)
			lines.Close()
			if n := lines.Dropped(); n > 0 {
				b.Errorf("%d lines were dropped", n)
			}
		})
	}
}

// cpuTime reports what of the processors each operation took, of all goroutines together.
func cpuTime(b *testing.B) func() {
	used := func() int64 {
		var u syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
			b.Fatal(err)
		}
		return u.Utime.Nano() + u.Stime.Nano()
	}
	began := used()
	return func() { b.ReportMetric(float64(used()-began)/float64(b.N), "cpu-ns/op") }
}

func logFile(b *testing.B) io.WriteCloser {
	f, err := os.Create(filepath.Join(b.TempDir(), "log"))
	if err != nil {
		b.Fatal(err)
	}
	return f
}

// logPipe is read as fast as it can be.
func logPipe(b *testing.B) io.WriteCloser {
	r, w, err := os.Pipe()
	if err != nil {
		b.Fatal(err)
	}
	go func() { // until w is closed
		defer r.Close()
		_, _ = io.Copy(io.Discard, r)
	}()
	return w
}
