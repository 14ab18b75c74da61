package reports

import (
	"testing"
	"time"
)

func TestTrafficBetweenMembersSurvivesRestarts(t *testing.T) {
	now := time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)
	var traffic *memberTraffic
	var saved []byte
	for range maxReportDays + 5 { // a new process each day
		now = now.AddDate(0, 0, 1)
		var err error
		if traffic, err = newMemberTraffic(saved, func() transfers { return transfers{10, 4, 1} }, func() time.Time { return now }); err != nil {
			t.Fatal(err)
		}
		saved = traffic.written()
	}
	if got, want := traffic.sum(7), (transfers{70, 28, 7}); got != want || len(traffic.days) != maxReportDays {
		t.Errorf("a week has %+v, of %d saved days; want %+v of %d", got, len(traffic.days), want, maxReportDays)
	}
}
