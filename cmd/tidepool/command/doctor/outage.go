package doctor

import (
	"net/http"
	"time"

	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// outage returns the finding for a registry that answers with a server error. That is its own failure, or that of a gateway in front of it.
func (e Examination) outage(part string, conf upstream.Config, res *http.Response) Finding {
	since := ""
	if t := e.downSince(conf.Name); !t.IsZero() {
		since = " since " + t.UTC().Format(time.RFC3339)
	}
	served := "cached images are still served"
	if e.Config.AsksCallers(conf.Name) {
		served = "cached images are still served to clients that it authorized within access_for or access_if_down"
	}
	return problem(part, "nothing to change here: "+served+", and other pulls fail until it is back",
		"it is down%s: %s responds with %s", since, res.Request.URL, res.Status)
}

// downSince asks the running server when the last of a registry's endpoints began to fail. Zero: it has not noticed, or does not say.
func (e Examination) downSince(registry string) (since time.Time) {
	status, _ := e.status()
	for _, u := range status.Upstreams {
		for _, endpoint := range u.Endpoints {
			if u.Name == registry && endpoint.Since.After(since) {
				since = endpoint.Since
			}
		}
	}
	return since
}
