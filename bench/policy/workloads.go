package main

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"time"
)

const day = 24 * time.Hour

// pull is a client's requests for one image, the manifest first.
type pull struct {
	at    time.Duration
	parts []request
}

// workload is a history of pulls, and the disk sizes to try it with.
type workload struct {
	name    string
	pulls   []pull
	budgets []int64
}

// fromTrace treats each request as an image of its own, one every three seconds, because a trace has neither images nor times. The disks
// hold 1, 5 and 20 % of all content.
func fromTrace(requests []request) workload {
	w := workload{name: "trace"}
	var footprint int64
	seen := map[int]bool{}
	for i, r := range requests {
		w.pulls = append(w.pulls, pull{time.Duration(i) * 3 * time.Second, requests[i : i+1]})
		if !seen[r.object] {
			seen[r.object] = true
			footprint += r.size
		}
	}
	w.budgets = []int64{footprint / 100, footprint / 20, footprint / 5}
	return w
}

// site generates images and their pulls.
type site struct {
	random  *rand.Rand
	objects int
	pulls   []pull
}

func (s *site) object(size int64) request {
	s.objects++
	return request{object: s.objects, size: size}
}

// image returns a new image with four layers of 2 to 128 MiB on top of base, about 120 MiB in all.
func (s *site) image(base ...request) []request {
	manifest := s.object(manifestSize)
	manifest.isManifest = true
	parts := append([]request{manifest}, base...)
	for range 4 {
		parts = append(parts, s.object(int64(math.Exp2(21+6*s.random.Float64()))))
	}
	return parts
}

// pullWithin has an image pulled n times, at random within a period.
func (s *site) pullWithin(from, period time.Duration, n int, image []request) {
	for range n {
		s.pulls = append(s.pulls, pull{from + time.Duration(s.random.Int64N(int64(period))), image})
	}
}

func (s *site) workload(name string, budgets ...int64) workload {
	slices.SortStableFunc(s.pulls, func(a, b pull) int { return cmp.Compare(a.at, b.at) })
	return workload{name, s.pulls, budgets}
}

// weeklyReleases has 20 services that are all rebuilt every week, about 2.4 GiB. Each is pulled ten times a day.
func weeklyReleases(weeks int) workload {
	s := &site{random: rand.New(rand.NewPCG(1, 1))}
	for week := range time.Duration(weeks) {
		for range 20 {
			s.pullWithin(week*7*day, 7*day, 70, s.image())
		}
	}
	return s.workload("weekly releases", 4<<30, 6<<30, 12<<30)
}

// ciChurn has 20 services that are pulled twice a day, beside 60 daily CI builds on three base images. Every fourth build is pulled three
// times within an hour, and the others once.
func ciChurn(days int) workload {
	s := &site{random: rand.New(rand.NewPCG(2, 2))}
	period := time.Duration(days) * day
	for range 20 {
		s.pullWithin(0, period, 2*days, s.image())
	}
	bases := []request{s.object(30 << 20), s.object(60 << 20), s.object(120 << 20)}
	for build := range 60 * days {
		s.pullWithin(time.Duration(build)*day/60, time.Hour, []int{3, 1, 1, 1}[build%4], s.image(bases[build%len(bases)]))
	}
	return s.workload("CI churn", 2<<30, 4<<30, 12<<30)
}

// testedBuilds has a new build every five minutes, which ten test jobs pull within an hour. About 1.5 GiB is in use at any time, and no
// image lives long enough to count as regularly used.
func testedBuilds(builds int, seed uint64) workload {
	s := &site{random: rand.New(rand.NewPCG(seed, seed))}
	for build := range time.Duration(builds) {
		s.pullWithin(build*5*time.Minute, time.Hour, 10, s.image())
	}
	return s.workload("tested builds", 2<<30, 4<<30, 12<<30)
}
