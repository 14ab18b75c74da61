package twinsim

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

const (
	retryPause   = 10 * time.Second // of the kubelet, after a pull has failed
	sampleEvery  = 5 * time.Second
	recoveryTime = 35 * time.Second // A lost request is repeated every 30 seconds.
)

// record is what has happened in one run.
type record struct {
	during, after []outcome // of each step

	reported      time.Duration // when a server's health first reported the fault; 0: never
	reportedByAll time.Duration // the same for all that depend on the component
	stillReports  []string      // what it reports well after the recovery
	peak          load
}

// outcome has the attempts of a step. Only a pull makes a second one.
type outcome []attempt

func (o outcome) last() attempt { return o[len(o)-1] }

type attempt struct {
	err           error
	isPartial     bool   // a command has worked, but has left something out
	wasTrial      bool   // the registry has answered it although a circuit was open
	wasUnanswered bool   // a circuit was open, and the faulty registry has not answered it
	outlasted     bool   // its step began during the outage, and ended after it
	remark        string // for the reader of a failure

	digest  content.Digest // of the tag, if the operation reveals it
	version int            // which of the tag's versions that is, from 1
	due     int            // the newest version that all TTLs have let through
	tags    []string       // of a list

	longestWait    time.Duration // for a complete response
	slowestRequest string
}

// run plays a history in which the faulty component fails in the given manner.
func run(t *testing.T, h *history, how manner) *record {
	w := newWorld(t, h)
	w.prepare()
	r := &record{during: make([]outcome, len(h.during)), after: make([]outcome, len(h.after))}
	var clients sync.WaitGroup
	recovery := time.Now().Add(h.length)
	start := func(steps []step, outcomes []outcome, perform func(step) outcome) {
		for i, s := range steps {
			clients.Go(func() {
				time.Sleep(s.at)
				outcomes[i] = perform(s)
				outcomes[i][0].outlasted = s.at < h.length && time.Now().After(recovery)
			})
		}
	}
	endOutage := h.fault.fail(w, how)
	if how == failsPromptly && h.fault.looksLikeAColdNexus() {
		start(h.during, r.during, w.performNotingTrials)
	} else {
		start(h.during, r.during, w.perform)
	}
	if !h.fault.looksLikeANarrowLink() {
		start(h.after, r.after, w.perform)
	}
	w.watchOutage(r)
	endOutage()
	clients.Wait()
	if !h.fault.looksLikeANarrowLink() {
		r.stillReports = w.awaitHealth()
	}
	return r
}

// prepare plays everything before the outage.
func (w *world) prepare() {
	for _, m := range w.images {
		w.publish(m)
	}
	for _, s := range w.during {
		if s.operation != push && s.operation != pullPushed && len(w.versionsOf(s.image)) == 0 {
			w.publish(s.image)
		}
	}
	if w.setup.isAged {
		w.age()
	}
	if m := w.images[1]; m.registry == hosted {
		w.Must(w.perform(step{operation: push, image: m, client: patientContainerd})[0].err)
	}
	if m := w.images[0]; m.isOnlyInBucket {
		w.fillBucket(m)
	}
	for _, s := range w.before {
		if o := w.perform(s); o[0].err != nil || o[0].isPartial {
			w.t.Fatalf("%+v: %v: %v, want success before the outage", w.setup, s, o)
		}
	}
	time.Sleep(w.pause)
}

func (w *world) perform(s step) outcome {
	client := w.newSession(s)
	defer client.close()
	return client.attemptAndRetry()
}

func (s *session) attemptAndRetry() outcome {
	o := outcome{s.attempt()}
	if s.operation == pull && o[0].err != nil {
		time.Sleep(retryPause)
		o = append(o, s.attempt())
	}
	return o
}

// performNotingTrials is perform for a registry that still answers some requests.
func (w *world) performNotingTrials(s step) outcome {
	began := time.Now()
	wasOpen := w.hasOpenCircuit()
	o := w.perform(s)
	o[0].wasTrial = wasOpen && w.hasAnswered(s.image, began)
	o[0].wasUnanswered = wasOpen && !o[0].wasTrial
	return o
}

func (s *session) attempt() attempt {
	began := time.Now()
	s.current = attempt{}
	err := s.do(s)
	a := s.current
	a.err = err
	for i, v := range s.versionsOf(s.image) {
		if v.digest == a.digest {
			a.version = i + 1
		}
		if began.Sub(v.since) > time.Duration(s.setup.cachesInARow())*tagTTL {
			a.due = i + 1
		}
	}
	if !a.digest.IsZero() && a.version == 0 {
		s.t.Errorf("%v got %s, want a digest that the tag has pointed to", s.step, a.digest)
	}
	return a
}

// cachesInARow returns how many servers a request may pass on its way to a registry.
func (s setup) cachesInARow() int {
	if s.topology == single {
		return 1
	}
	return 2
}

func (a attempt) String() string {
	text := "ok"
	switch {
	case a.err != nil:
		text = fmt.Sprintf("failed (%.300s)", a.err)
	case a.isPartial:
		text = fmt.Sprintf("partial (%.300s)", a.remark)
	}
	if a.version > 0 {
		text += fmt.Sprint(", version ", a.version)
	}
	if a.longestWait >= time.Second {
		text += fmt.Sprintf(", %v for %.60s", a.longestWait.Round(100*time.Millisecond), a.slowestRequest)
	}
	return text
}

func (a attempt) brokeOff() bool { return errors.Is(a.err, errBrokeOff) }
