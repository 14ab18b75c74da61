package scenario

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// newOfficeWithUser is newOfficeWithAccount with the user ann.
func newOfficeWithUser(t *testing.T, keys string) *office {
	users := filepath.Join(t.TempDir(), "users")
	check(t, os.WriteFile(users, htpasswd(t, "ann"), 0o600))
	return newOfficeWithAccount(t, keys, fmt.Sprintf("access: {htpasswd: %q}", users))
}

// Requests without credentials count against the limit too. They must not take the place of pulls that 1.8.0 allowed.
func TestRequestLimitAllowsAsManyPullsAsBefore(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for i, c := range []struct {
		name, user, agent string
		image             string // the format of an image's name
		isPrivate         bool
		want              int // what 1.8.0 allows
	}{
		{name: "new repositories", agent: agentContainerd, image: "vendor/app%d:1", want: 39},
		{name: "new tags for a user", user: "ann", agent: agentContainerd, image: "vendor/app:%d", want: 47},
		{name: "new tags", agent: agentContainerd, image: "vendor/app:%d", want: 47},
		{name: "new tags with Podman", agent: agentPodman, image: "vendor/app:%d", want: 47},
		{name: "official images", agent: agentContainerd, image: "library/app%d:1", want: 59},
		{name: "new repositories for a user", user: "ann", agent: agentContainerd, image: "vendor/app%d:1", want: 56},
		{name: "new tags for a user with Podman", user: "ann", agent: agentPodman, image: "vendor/app:%d", want: 47},
		{name: "new private repositories", user: "ann", agent: agentContainerd, image: "acme/app%d:1", isPrivate: true, want: 56},
		{name: "new private tags", user: "ann", agent: agentContainerd, image: "acme/app:%d", isPrivate: true, want: 73},
	} {
		bubble(t, c.name, func(t *testing.T) {
			testenv.ExtendedUnless(t, i < 2)
			o := newOfficeWithUser(t, "requests: 60/m")
			if c.isPrivate {
				o.hub.Private()
			}
			got := o.client("10.1.0.1", c.agent, as(c.user)...).pullNewImagesFor(5*time.Minute, c.image)
			t.Logf("%d pulls with %d requests", got, o.hub.Count())
			if got < c.want-1 { // The last pull may just fit.
				t.Errorf("%d pulls have succeeded, want %d", got, c.want)
			}
		})
	}
}

// pullNewImagesFor pulls one new image after another, and returns how many it has got. After a failure it retries as the kubelet does.
func (c *officeClient) pullNewImagesFor(length time.Duration, nameFormat string) (pulls int) {
	end := time.Now().Add(length)
	for time.Now().Before(end) {
		name := fmt.Sprintf(nameFormat, pulls)
		c.publish(name)
		for _, err := c.pull(name); err != nil; _, err = c.pull(name) {
			if time.Sleep(10 * time.Second); !time.Now().Before(end) {
				return pulls
			}
		}
		pulls++
		time.Sleep(time.Second)
	}
	return pulls
}

func TestAccountPullsWhenTheAddressHasNoPullsLeft(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, rejectsHeads := range []bool{false, true} {
		for _, agent := range []string{agentContainerd, agentPodman} {
			bubble(t, fmt.Sprintf("%.10s, HEAD rejected: %t", agent, rejectsHeads), func(t *testing.T) {
				o := newOfficeWithUser(t, "")
				o.hub.RateLimit(hubLimit, hubWindow, "192.0.2.7")
				o.hub.Meter(origintest.Metering{RejectsHeads: rejectsHeads, PerAccount: true, Paid: []string{"acme"}})
				o.hub.Private("acme/secret")
				o.publish("acme/secret:1")
				anonymous, user := o.client("10.1.0.1", agent), o.client("10.1.0.2", agent, as("ann")...)
				anonymous.pullsNew("vendor/known:1")
				o.hub.Spend("", hubLimit)
				for round := range 3 {
					time.Sleep(10 * time.Minute)
					for _, name := range []string{"vendor/known:1", "vendor/known:v%d", "vendor/new%d:1", "library/new%d:1", "acme/new%d:1"} {
						name = strings.Replace(name, "%d", fmt.Sprint(round), 1)
						want := o.publish(name, bothPlatforms...).Top.Digest.String()
						if got, err := anonymous.pull(name); got != want {
							t.Errorf("%s is %s with the error %v, want the new image %s", name, got, err, want)
						}
					}
					user.mustPull("acme/secret:1")
					if _, err := anonymous.pull("acme/secret:1"); err == nil {
						t.Error("an anonymous client has got the private image, want a denial")
					}
				}
			})
		}
	}
}
