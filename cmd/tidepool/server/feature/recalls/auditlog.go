package recalls

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/compressed"
	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// logFiles returns a log and its older files, as programs for rotation name them: audit.jsonl.1, audit.jsonl-20261220.gz and
// audit-20261220.jsonl.
func logFiles(path string) (files []string, err error) {
	dir, name := filepath.Split(path)
	entries, err := os.ReadDir(filepath.Clean(dir + "."))
	if err != nil {
		return nil, err
	}
	ending := filepath.Ext(name)
	stem := strings.TrimSuffix(name, ending)
	for _, f := range entries {
		rest, ok := strings.CutPrefix(f.Name(), stem)
		isDated := ok && rest != "" && strings.ContainsRune("-._", rune(rest[0])) && strings.Contains(rest, ending)
		if f.Name() == name || strings.HasPrefix(f.Name(), name+".") || strings.HasPrefix(f.Name(), name+"-") || isDated {
			files = append(files, filepath.Join(dir, f.Name()))
		}
	}
	return files, nil
}

// pullSearch finds pulls in logs.
type pullSearch struct {
	wanted map[string]bool
	found  map[Pull]*Pull // by what distinguishes them
	since  time.Time
	lost   uint64

	withInspections bool // a client decides itself whether it only inspects, so for a recalled image that counts as a pull
}

// pullEvent has the fields of an audit event that count here.
type pullEvent struct {
	Time                           time.Time
	Action, Result                 string
	User, Client, Digest, Registry string
	Repository                     string
	Events                         uint64 // that were lost
}

// read searches one file.
func (s *pullSearch) read(ctx context.Context, path string) error {
	f, err := os.OpenFile(path, os.O_RDONLY|system.NonBlock, 0)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		return errors.Join(err, fmt.Errorf("%s is not a searchable file", path))
	}
	in, err := compressed.Open(bufio.NewReader(f))
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	lines := bufio.NewReaderSize(in, 1<<20) // an event is much shorter
	if head, _ := lines.Peek(1); len(head) > 0 && head[0] != '{' {
		return fmt.Errorf("%s: it is not an audit log, or uses an unknown compression format: decompress it next to the others", path)
	}
	for first := true; ctx.Err() == nil; {
		line, err := lines.ReadSlice('\n')
		if len(line) > 0 && s.take(line, first) {
			first = false
		}
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
			return fmt.Errorf("%s: %w", path, err)
		}
	}
	return fmt.Errorf("%s: it takes too long to read: %w", path, ctx.Err())
}

var (
	digestField = []byte(`"digest":"`)
	lostField   = []byte(`"action":"lost"`)
)

// take reads a line. It reports whether that has a time, which is read only if it is the first.
func (s *pullSearch) take(line []byte, first bool) bool {
	var e pullEvent
	_, after, has := bytes.Cut(line, digestField)
	digest, _, _ := bytes.Cut(after, []byte{'"'})
	isWanted, isLoss := has && s.wanted[string(digest)], bytes.Contains(line, lostField)
	if !first && !isWanted && !isLoss || json.Unmarshal(line, &e) != nil || e.Time.IsZero() {
		return false
	}
	if s.since.IsZero() || e.Time.Before(s.since) {
		s.since = e.Time
	}
	s.lost += e.Events
	isRead := e.Action == "pull" || e.Action == "resolve" || s.withInspections && e.Action == "inspect"
	if !isWanted || e.Result != "ok" || !isRead {
		return true
	}
	key := Pull{Image: e.Registry + "/" + e.Repository, Digest: e.Digest, Client: e.Client, User: e.User}
	pull := s.found[key]
	if pull == nil {
		pull = new(key)
		pull.First = e.Time
		s.found[key] = pull
	}
	pull.Requests++
	pull.First = system.Earlier(pull.First, e.Time)
	pull.Last = system.Later(pull.Last, e.Time)
	return true
}
