package doctor_test

import (
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/doctor"
)

// TestServerErrorIsAnOutage checks that the operator is not sent to correct a configuration that is right.
func TestServerErrorIsAnOutage(t *testing.T) {
	t.Parallel()
	testenv.Slow(t)
	for status, want := range map[int]string{503: "it is down since 20", 500: "it is down: ", 502: "it is down: ", 522: "it is down: "} {
		t.Run(strconv.Itoa(status), func(t *testing.T) {
			t.Parallel()
			p := newPatient(t)
			p.registry.When().Status(status)
			p.stopped = status != 503
			p.change = func(*doctor.Examination) { p.pullUncached() }
			found := p.examine("")
			if !slices.ContainsFunc(found, func(f doctor.Finding) bool {
				return strings.HasPrefix(f.Problem, want) && strings.HasPrefix(f.Remedy, "nothing to change here: cached images are still served")
			}) {
				t.Errorf("want %q and nothing to change, got %+v", want, found)
			}
			found = slices.DeleteFunc(found, func(f doctor.Finding) bool { return f.Part != "upstream corp.test" })
			if len(found) != 1 || found[0].Mild || !p.stopped && !strings.Contains(found[0].Problem, "[critical] corp.test is down") {
				t.Errorf("want one finding for the upstream, which is not mild and has what the server reports, got %+v", found)
			}
		})
	}
}

// The command may have other CAs, proxy settings and permissions than the server.
func TestOwnProbeDoesNotOverruleTheServer(t *testing.T) {
	t.Parallel()
	testenv.Slow(t)
	p := newPatient(t)
	outage := p.registry.When().Status(http.StatusServiceUnavailable)
	p.change = func(*doctor.Examination) {
		p.pullUncached()
		outage.End()
	}
	found := slices.DeleteFunc(p.examine(""), func(f doctor.Finding) bool { return f.Part != "upstream corp.test" })
	if len(found) != 1 || found[0].Mild || !strings.Contains(found[0].Problem, "has not succeeded since") ||
		!strings.Contains(found[0].Remedy, "restart") {
		t.Errorf("want one problem that says what may differ, got %+v", found)
	}
}

func TestLoopIsNamed(t *testing.T) {
	t.Parallel()
	testenv.Slow(t)
	for name, loop := range map[string]func(*patient){
		"to itself":   func(p *patient) { p.replace["REGISTRY"] = "http://" + p.replace["LISTEN"] },
		"at the base": func(p *patient) { p.registry.When().Status(http.StatusLoopDetected) },
	} {
		p := newPatient(t)
		p.config += "access: {pull_private: anyone}\n" // a request with Via is not local
		loop(p)
		found := slices.DeleteFunc(p.examine(""), func(f doctor.Finding) bool { return f.Part != "upstream corp.test" })
		if len(found) != 1 || !strings.Contains(found[0].Problem, "loop") || !strings.Contains(found[0].Remedy, "endpoints") {
			t.Errorf("%s: want one finding that names the loop and blames the endpoints, got %+v", name, found)
		}
	}
}

// pullUncached makes a running server notice an outage.
func (p *patient) pullUncached() {
	for tag := range 3 {
		if res, err := http.Get("http://" + p.replace["LISTEN"] + "/v2/team/app/manifests/" + strconv.Itoa(tag)); err == nil {
			_ = res.Body.Close()
		}
	}
}
