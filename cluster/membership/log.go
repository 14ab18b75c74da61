package membership

import (
	"bytes"
	"log"
	"regexp"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"golang.org/x/time/rate"
)

// lines writes memberlist's log to ours. Invalid packets from outside cause a line each, so lines beyond ten per second
// are only counted.
type lines struct {
	to      *zap.Logger
	rate    *rate.Limiter
	counts  *counts
	skipped atomic.Uint64
}

func gossipLog(to *zap.Logger, c *counts) *log.Logger {
	return log.New(&lines{to: to, rate: rate.NewLimiter(10, 50), counts: c}, "", 0)
}

var levels = []struct {
	begins []byte
	level  zapcore.Level
}{
	{[]byte("[DEBUG] "), zapcore.DebugLevel},
	{[]byte("[INFO] "), zapcore.InfoLevel},
	{[]byte("[WARN] "), zapcore.WarnLevel},
	{[]byte("[ERR] "), zapcore.WarnLevel}, // caused by other hosts; nothing here fails
}

// noPackets matches the message by which memberlist reports a member that responds by TCP only. There is no other sign.
var noPackets = regexp.MustCompile(`connect to (.*) over TCP but UDP probes failed`)

// noLabel is what memberlist logs for a connection that sends nothing: a port check, or a member that has given up. No label is wrong then.
var noLabel = []byte(`discarding stream with unacceptable label "":`)

// notSent begins errors about messages that memberlist could not send. They may name the sender of a question too.
var notSent = regexp.MustCompile(`Failed to (send|forward|push|encode) `)

// refuses reports whether an error is about a message that was received.
func refuses(text []byte) bool {
	return bytes.Contains(text, []byte(" from=")) && !notSent.Match(text)
}

// Write writes one line.
func (l *lines) Write(line []byte) (int, error) {
	level, text := zapcore.InfoLevel, bytes.TrimSpace(line)
	for _, is := range levels {
		if rest, ok := bytes.CutPrefix(text, is.begins); ok {
			level, text = is.level, rest
			if bytes.Equal(is.begins, []byte("[ERR] ")) && refuses(text) {
				l.counts.refused.Add(1)
			}
		}
	}
	if member := noPackets.FindSubmatch(text); member != nil {
		l.counts.countTCPOnly(time.Now())
		if !l.counts.udp.noteMissed(string(member[1]), time.Now()) {
			level = zapcore.DebugLevel
		}
	}
	if bytes.Contains(text, noLabel) {
		level = zapcore.DebugLevel
	}
	if entry := l.to.Check(level, string(text)); entry == nil {
		return len(line), nil
	} else if !l.rate.Allow() {
		l.skipped.Add(1)
	} else if skipped := l.skipped.Swap(0); skipped > 0 {
		entry.Write(zap.Uint64("lines_left_out", skipped))
	} else {
		entry.Write()
	}
	return len(line), nil
}
