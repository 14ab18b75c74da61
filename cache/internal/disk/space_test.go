package disk

import (
	"context"
	"fmt"
	"math"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/tidepool-oci/tidepool/cache/content"
)

type sizedFS struct {
	OS
	free, total int64
}

func (s *sizedFS) Space(string) (free, total int64, err error) { return s.free, s.total, nil }

func openScanned(t *testing.T, dir string, budget int64, files FS, log *zap.Logger) *Store {
	t.Helper()
	d, err := OpenStore(dir, budget, files, log)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = d.Close() })
	d.Scan(t.Context())
	d.adjustBudget()
	return d
}

func TestBudgetIsUsableOnFileSystemsOfAnySize(t *testing.T) {
	for _, total := range []int64{1 << 30, 1 << 40, 1 << 50, 1 << 56, 1 << 62, math.MaxInt64} {
		for _, budget := range []int64{0, total / 100 * 80, math.MaxInt64} {
			core, logs := observer.New(zap.WarnLevel)
			d := openScanned(t, t.TempDir(), budget, &sizedFS{free: total, total: total}, zap.New(core))
			data := []byte("content")
			if err := d.StoreBytes(content.Sum(data), data, Kept); err != nil {
				t.Errorf("a budget of %d on %d bytes: %v, want room", budget, total, err)
			}
			d.adjustBudget()
			// Callers multiply it by percentages.
			if got := d.Limit(); got < min(total, maxBytes)/2 || got > math.MaxInt64/200 || d.Health() != nil {
				t.Errorf("a budget of %d on %d bytes is %d with health %v, want most of the space, and far from an overflow", budget, total, got, d.Health())
			}
			if isWarned := logs.FilterMessageSnippet("without limit").Len() > 0; isWarned != (total > 1<<50) {
				t.Errorf("on %d bytes the log has %v, want a warning only if the size cannot be real", total, logs.All())
			}
		}
	}
}

func TestSmallBudgetFitsOnALargeVolumeThatIsNearlyFull(t *testing.T) {
	d := openScanned(t, t.TempDir(), 1<<30, &sizedFS{free: 44 << 30, total: 1 << 40}, zap.NewNop())
	if d.Limit() != 1<<30 || d.Health() != nil {
		t.Errorf("the budget is %d with health %v, want all of it", d.Limit(), d.Health())
	}
}

func TestRemedyFitsTheCause(t *testing.T) {
	for want, now := range map[string]sizedFS{
		"raise disk": {free: 90 << 30, total: 100 << 30},
		"free space": {free: 6 << 30, total: 100 << 30},
		"restart":    {free: 190 << 30, total: 200 << 30},
	} {
		files := &sizedFS{free: 100 << 30, total: 100 << 30}
		d := openScanned(t, t.TempDir(), 80<<30, files, zap.NewNop())
		*files = now
		d.adjustBudget()
		if got := d.Remedy(); !strings.Contains(got, want) || want == "free space" && strings.Contains(got, "raise") {
			t.Errorf("with %d of %d bytes free, the remedy is %q, want %q", now.free, now.total, got, want)
		}
	}
}

func TestBothInstancesNoticeASharedDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		core, logs := observer.New(zap.ErrorLevel)
		start := func() (*Store, context.CancelFunc) {
			d := openScanned(t, dir, 1<<20, OS{}, zap.New(core))
			if err := os.Rename(d.In("LOCK"), d.unused("LOCK.old")); err != nil { // as if locks were not shared
				t.Fatal(err)
			}
			d.knowsPlace = false
			ctx, stop := context.WithCancel(t.Context())
			go d.Commit(ctx)
			time.Sleep(time.Minute + time.Second)
			return d, stop
		}
		first, _ := start()
		if err := first.Shared(); err != nil {
			t.Errorf("alone: %v, want no warning", err)
		}
		second, stopSecond := start()
		time.Sleep(5 * time.Minute)
		host, _ := os.Hostname()
		for _, d := range []*Store{first, second} {
			if err := d.Shared(); !strings.Contains(fmt.Sprint(err), "host "+host) {
				t.Errorf("together: %v, want the other one's host", err)
			}
		}
		if logs.Len() != 2 {
			t.Errorf("the log has %v, want one error of each", logs.All())
		}
		stopSecond()
		time.Sleep(2 * time.Minute)
		if err := first.Shared(); err != nil {
			t.Errorf("alone again: %v, want no warning", err)
		}
	})
}
