package alarmsim

import (
	"errors"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/upstreams"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/deployed"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const app = "docker.io/library/app:1"

func simulate(t *testing.T, members int, test func(s *site, disk *deployed.BreakableDisk)) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, members)
		disk := new(deployed.BreakableDisk)
		s.Members[members-1].Environment.FS = disk
		s.Start(s.Members...)
		s.Hub.PutImage("library/app", "1", origintest.Spec{})
		test(s, disk)
	})
}

func TestOutageIsCriticalOnlyWhileItIsTested(t *testing.T) {
	simulate(t, 1, func(s *site, _ *deployed.BreakableDisk) {
		s.Hub.When().Drop()
		for range 5 {
			s.pull(s.T.Context(), app)
			s.wantProblems("immediately after a failed pull", health.UpstreamDown)
			time.Sleep(4 * time.Minute)
		}
		time.Sleep(5 * time.Minute)
		s.wantProblems("9 minutes after the last attempt", health.UpstreamDown)
		time.Sleep(8 * time.Minute)
		s.wantProblems("17 minutes after the last attempt", health.UpstreamUntested)
		for _, u := range s.status(s.Members[0]).Upstreams {
			if state := u.Endpoints[0].State; u.Name == deployed.Hub && state != upstreams.StateUntested {
				s.T.Errorf("the endpoint is %s, want it to agree with the problem", state)
			}
		}
		s.pull(s.T.Context(), app)
		s.wantProblems("after another attempt", health.UpstreamDown)

		s.Hub.Heal()
		time.Sleep(time.Minute)
		s.wantPull(app, http.StatusOK)
		s.wantProblems("after the outage", health.RequestsFailed)
		time.Sleep(15 * time.Minute)
		s.wantProblems("15 minutes later")
	})
}

func TestUsedUpRateLimitEndsAtItsTime(t *testing.T) {
	simulate(t, 1, func(s *site, _ *deployed.BreakableDisk) {
		s.Hub.RetryAfter()
		s.Hub.Spend(deployed.HubAccount, deployed.HubPulls)
		time.Sleep(5 * time.Hour)
		s.wantPull(app, http.StatusForbidden) // so that containerd does not retry
		time.Sleep(59 * time.Minute)
		s.wantProblems("before the time that the registry has named", health.PullsDenied)
		time.Sleep(2 * time.Minute)
		s.wantProblems("after that time")
	})
}

func TestFullDiskIsReportedImmediately(t *testing.T) {
	for failure, want := range map[syscall.Errno]health.Kind{
		syscall.ENOSPC: health.DiskFull, syscall.EDQUOT: health.DiskFull, syscall.EROFS: health.DiskFailed,
	} {
		simulate(t, 1, func(s *site, disk *deployed.BreakableDisk) {
			disk.Fail(failure)
			s.wantPull(app, http.StatusOK)
			s.wantProblems(failure.Error(), want)
			disk.Fail(0)
			time.Sleep(11 * time.Second)
			s.wantProblems("after the repair")
		})
	}
}

func TestLostPushedImageIsReported(t *testing.T) {
	simulate(t, 1, func(s *site, _ *deployed.BreakableDisk) {
		m := s.Members[0]
		_, hex, _ := strings.Cut(s.push("apps.corp/app:1", 1).Blobs[0].Digest.String(), ":")
		s.Stop(m)
		s.Must(filepath.WalkDir(m.Settings["data"].(string), func(path string, _ fs.DirEntry, err error) error {
			if strings.Contains(path, hex[4:]) {
				return os.Remove(path)
			}
			return err
		}))
		s.Start(m)
		time.Sleep(deployed.RareChores.StateEvery + time.Second)
		s.wantProblems("after the first round of periodic work", health.ImagesLost)
	})
}

func TestMembersNameEachOthersProblems(t *testing.T) {
	simulate(t, 2, func(s *site, _ *deployed.BreakableDisk) {
		s.Members[1].Refuse(errors.New("unknown key disc"))
		got := s.wantProblems("after a rejected reload", health.ConfigRejected)
		if !strings.Contains(got, "seen by m1") || !strings.Contains(got, "disc") {
			s.T.Errorf("got %s, want the member and its error", got)
		}
		s.Reload(s.Members[1])
		s.wantProblems("after a successful reload")
	})
}
