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
	at     time.Duration
	parts  []request
	isBulk bool // by a scanner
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
		w.pulls = append(w.pulls, pull{at: time.Duration(i) * 3 * time.Second, parts: requests[i : i+1]})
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

func newSite(seed uint64) *site { return &site{random: rand.New(rand.NewPCG(seed, seed))} }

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
		s.pulls = append(s.pulls, pull{at: from + time.Duration(s.random.Int64N(int64(period))), parts: image})
	}
}

func (s *site) workload(name string, budgets ...int64) workload {
	slices.SortStableFunc(s.pulls, func(a, b pull) int { return cmp.Compare(a.at, b.at) })
	return workload{name, s.pulls, budgets}
}

// generated returns all workloads but the trace. Each seed gives other sizes and times.
func generated(seed uint64) []workload {
	seed *= 100
	const gib = 1 << 30
	return []workload{
		newSite(seed+1).weeklyReleases(12).workload("weekly releases", 4*gib, 6*gib, 12*gib),
		newSite(seed+2).ciChurn(60).workload("CI churn", 2*gib, 4*gib, 12*gib),
		newSite(seed+3).testedBuilds(0, 1000).workload("tested builds", 2*gib, 4*gib, 12*gib),
		newSite(seed+4).staggeredReleases(12).workload("staggered releases", 4*gib),
		newSite(seed+5).weeklyReleases(3).ciChurn(21).testedBuilds(7*day, 1000).workload("mixed", 4*gib),
		newSite(seed+6).phases().workload("phases", 4*gib),
		newSite(seed+7).popularImages(0, 21).nightlyScans(0, 21, true).workload("nightly scan", 4*gib, 12*gib),
		newSite(seed+7).popularImages(0, 21).nightlyScans(0, 21, false).workload("nightly scan by a runtime", 4*gib, 12*gib),
		newSite(seed+8).rolloutsAroundScans(10, 6*gib).workload("rollout, then a scan", 4*gib),
		newSite(seed+9).popularImages(0, 7).scannedBuilds(0, 1000).workload("scanned builds", 2*gib, 4*gib),
	}
}

// weeklyReleases adds 20 services that are all rebuilt every week, about 2.4 GiB. Each is pulled ten times a day.
func (s *site) weeklyReleases(weeks int) *site {
	for week := range time.Duration(weeks) {
		for range 20 {
			s.pullWithin(week*7*day, 7*day, 70, s.image())
		}
	}
	return s
}

// staggeredReleases adds 30 services that are rebuilt every week, each at another time. Each is pulled ten times a day.
func (s *site) staggeredReleases(weeks int) *site {
	for release := range time.Duration(30 * weeks) {
		s.pullWithin(release*7*day/30, 7*day, 70, s.image())
	}
	return s
}

// ciChurn adds 20 services that are pulled twice a day, beside 60 daily CI builds on three base images. Every fourth build is pulled three
// times within an hour, and the others once.
func (s *site) ciChurn(days int) *site {
	period := time.Duration(days) * day
	for range 20 {
		s.pullWithin(0, period, 2*days, s.image())
	}
	bases := []request{s.object(30 << 20), s.object(60 << 20), s.object(120 << 20)}
	for build := range 60 * days {
		s.pullWithin(time.Duration(build)*day/60, time.Hour, []int{3, 1, 1, 1}[build%4], s.image(bases[build%len(bases)]))
	}
	return s
}

// testedBuilds adds a new build every five minutes, which ten test jobs pull within an hour. About 1.5 GiB is in use at any time, and no
// image lives long enough to count as regularly used.
func (s *site) testedBuilds(from time.Duration, builds int) *site {
	for build := range time.Duration(builds) {
		s.pullWithin(from+build*5*time.Minute, time.Hour, 10, s.image())
	}
	return s
}

// popularImages adds 200 pulls a day of 100 images, about 12 GiB, whose popularity follows Zipf's law.
func (s *site) popularImages(from time.Duration, days int) *site {
	const images, pullsPerDay = 100, 200
	const harmonic = 5.19 // the sum of 1/rank
	for rank := 1; rank <= images; rank++ {
		s.pullWithin(from, time.Duration(days)*day, int(float64(pullsPerDay*days)/harmonic/float64(rank)), s.image())
	}
	return s
}

// nightlyScans adds a client that reads the same 150 old tags every night, about 18 GiB.
func (s *site) nightlyScans(from time.Duration, days int, isBulk bool) *site {
	for n := range time.Duration(150) {
		image := s.image()
		for night := range time.Duration(days) {
			s.pulls = append(s.pulls, pull{at: from + night*day + 2*time.Hour + n*30*time.Second, parts: image, isBulk: isBulk})
		}
	}
	return s
}

// rolloutsAroundScans adds a daily rollout of five new images to three nodes. A scanner then reads old images once, and an hour later a
// new node pulls the five.
func (s *site) rolloutsAroundScans(days int, scannedBytes int64) *site {
	const imageBytes = 120 << 20
	for today := range time.Duration(days) {
		for range 5 {
			image := s.image()
			s.pullWithin(today*day, time.Minute, 3, image)
			s.pullWithin(today*day+time.Hour, time.Minute, 1, image)
		}
		for n := range time.Duration(scannedBytes / imageBytes) {
			s.pulls = append(s.pulls, pull{at: today*day + 5*time.Minute + n*30*time.Second, parts: s.image(), isBulk: true})
		}
	}
	return s
}

// scannedBuilds adds a new build every ten minutes, which a scanner reads first and two nodes pull within half an hour.
func (s *site) scannedBuilds(from time.Duration, builds int) *site {
	for build := range time.Duration(builds) {
		at := from + build*10*time.Minute
		image := s.image()
		s.pulls = append(s.pulls, pull{at: at, parts: image, isBulk: true})
		s.pullWithin(at+time.Minute, 30*time.Minute, 2, image)
	}
	return s
}

// phases adds workloads one after another, so that what a policy has learned from one is wrong for the next.
func (s *site) phases() *site {
	return s.popularImages(0, 10).testedBuilds(10*day, 500).popularImages(12*day, 7).nightlyScans(12*day, 7, true).testedBuilds(19*day, 500)
}
