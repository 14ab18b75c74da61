package kubetest

import (
	"strings"
	"testing"
	"time"
)

// TestNewPodsKnowTheRecallsBeforeTheyServe installs three replicas, scales them to one, and to three again while pod 0 is down.
func TestNewPodsKnowTheRecallsBeforeTheyServe(t *testing.T) {
	long(t)
	r := &release{cluster: startCluster(t, 1), kind: "StatefulSet"}
	r.publish("2.0.0")
	r.run("helm install tidepool " + chartURL + " -n tidepool --create-namespace " + strings.Replace(singleRegistry, "replicas=1", "replicas=3", 1))
	r.awaitRollout()
	r.step("in a first install, all pods are ready %.0f s after the last one has started", r.timeToReadiness().Seconds())
	r.rig("image", "quay.io/acme/small:1", "1")
	names := r.pushImages(nil, 2)

	r.scale(1)
	r.awaitOutput("kubectl get pods "+members+" --no-headers | wc -l | xargs printf '%s pods'", "1 pods")
	r.run(r.tidepool(backUp))
	<-time.After(2 * time.Minute) // a member reports only after a minute that an address does not respond
	r.awaitNoClusterProblem()
	r.step("the last pod reports no problem")

	recalled := []string{r.recallNewImage("quay.io/acme/bad")}
	r.run("kubectl -n tidepool get pvc -o name | grep -v -e '-0$' | xargs kubectl -n tidepool delete")
	r.run("kubectl -n tidepool set image pod/tidepool-0 '*=registry.corp/missing:1'") // the StatefulSet does not undo this
	r.awaitOutput("kubectl -n tidepool get pod tidepool-0 -o jsonpath={..containerStatuses[0].state.waiting.reason}", "Image")
	r.scale(3)
	for _, pod := range []string{"tidepool-1", "tidepool-2"} {
		r.await(pod+" to respond", func() error {
			address := r.query("kubectl -n tidepool get pod " + pod + " -o jsonpath={.status.podIP} | grep .")
			got, err := r.try("on", "1", "curl", "-sS", "-w", " %{http_code}", "http://"+address+":5000/v2/"+recalled[0])
			if err == nil && (!strings.HasSuffix(got, " 503") || !strings.Contains(got, "tidepool-0")) {
				t.Fatalf("while pod 0 is down, %s responds with %s, want a 503 that names it", pod, got)
			}
			return err
		})
	}
	r.step("the new pods wait for pod 0")
	r.run("kubectl -n tidepool delete pod tidepool-0")
	r.wantServedOnceReady(3, names, recalled)
}

// timeToReadiness returns the time from the last start of a member until all were ready.
func (r *release) timeToReadiness() time.Duration {
	latest := func(path string) (at time.Time) {
		r.must(at.UnmarshalText([]byte(r.query("kubectl get pods " + members + " -o jsonpath='" + path + "' | xargs -n 1 | sort | tail -n 1"))))
		return at
	}
	return latest(`{.items[*].status.conditions[?(@.type=="Ready")].lastTransitionTime}`).Sub(latest("{..state.running.startedAt}"))
}
