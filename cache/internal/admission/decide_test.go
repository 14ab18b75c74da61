package admission

import (
	"slices"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/content"
)

func goodImage(n int, age Standing) Candidate {
	return Candidate{Digest: digest(n), Age: age, Recall: Passed, Manifest: Passed, Signature: Passed}
}

// factsOf returns the facts about a tag whose registry names its first candidate.
func factsOf(candidates ...Candidate) Facts {
	return Facts{Candidates: candidates, Named: candidates[0].Digest, Newest: candidates[0].Digest}
}

// Each flaw decides what clients get, even if the image has all the later ones too. docs/new-images.md lists them in the same order.
func TestOrderOfTheChecks(t *testing.T) {
	const thisImage, earlierImage = 0, 1
	flaws := []struct {
		name     string
		apply    func(*Facts)
		served   int // unless there is an obstacle
		cause    content.Cause
		obstacle Obstacle
	}{
		{name: "recalled", apply: func(f *Facts) { f.Candidates[0].Recall = Failed }, served: earlierImage, cause: content.NewerRecalled},
		{name: "too new", apply: func(f *Facts) { f.Candidates[0].Age = Quarantined }, served: earlierImage, cause: content.NewerWaits},
		{name: "deleted upstream", apply: func(f *Facts) { f.Candidates[0].Manifest = Failed }, served: earlierImage, cause: content.NewerWaits},
		{name: "unavailable", apply: func(f *Facts) { f.Candidates[0].Manifest = Undetermined }, obstacle: Unavailable},
		{name: "unsigned", apply: func(f *Facts) { f.Candidates[0].Signature = Failed }, obstacle: Unsigned},
		{name: "rejected by a scan", apply: func(f *Facts) { f.Scan = "rejected by the scan" }, served: thisImage},
	}
	f := factsOf(goodImage(2, OldEnough), goodImage(1, OldEnough))
	for _, flaw := range slices.Backward(flaws) {
		flaw.apply(&f)
		d := Decide(f)
		if d.Obstacle != flaw.obstacle || d.Reason.Is(flaw.cause) != (flaw.cause != "") {
			t.Errorf("%s: got %+v with %+v, want the obstacle %d or the cause %q", flaw.name, d, d.Reason, flaw.obstacle, flaw.cause)
		}
		if flaw.obstacle == 0 && d.Index != flaw.served {
			t.Errorf("%s: clients get candidate %d, want %d", flaw.name, d.Index, flaw.served)
		}
	}
}

// eachTag calls check with all combinations of findings for a tag with three images, the newest first.
func eachTag(check func(images []Candidate)) {
	var kinds []Candidate
	for _, age := range []Standing{Quarantined, OldEnough, Admitted, LastResort} {
		for _, recall := range []Finding{Passed, Failed} {
			for _, manifest := range []Finding{Passed, Failed, Undetermined} {
				for _, signature := range []Finding{Passed, Failed, Undetermined} {
					kinds = append(kinds, Candidate{Age: age, Recall: recall, Manifest: manifest, Signature: signature})
				}
			}
		}
	}
	digests := []content.Digest{digest(3), digest(2), digest(1)}
	images := make([]Candidate, len(digests))
	for n := range len(kinds) * len(kinds) * len(kinds) {
		for i := range images {
			images[i] = kinds[n%len(kinds)]
			images[i].Digest = digests[i]
			n /= len(kinds)
		}
		check(images)
	}
}

func TestOnlyImagesThatPassEveryCheckAreServed(t *testing.T) {
	eachTag(func(images []Candidate) {
		d := Decide(factsOf(images...))
		x := images[d.Index]
		passes := x.Recall == Passed && x.Manifest == Passed && x.Signature == Passed
		if d.Needs != 0 || d.Obstacle == 0 && (!passes || x.Age == Quarantined) {
			t.Fatalf("%+v gives %+v, want a final decision that serves no image with a flaw", images, d)
		}
	})
}

func TestAdmissionNeverTakesATagDown(t *testing.T) {
	eachTag(func(images []Candidate) {
		before := Decide(factsOf(images...))
		if before.Obstacle != 0 {
			return
		}
		images[before.Index].WasServed = true
		for _, admitted := range images {
			admitted.Age = Admitted
			f := factsOf(images...)
			f.Candidates = append([]Candidate{admitted}, images...)
			if d := Decide(f); d.Obstacle != 0 {
				t.Fatalf("%+v works, but gives %+v once %s is admitted", images, d, admitted.Digest)
			}
		}
	})
}

func TestRecallFallsBackPastUnsignedImages(t *testing.T) {
	f := factsOf(goodImage(3, OldEnough), goodImage(2, OldEnough), goodImage(1, OldEnough))
	f.Candidates[0].Recall = Failed
	f.Candidates[1].Signature = Failed
	if d := Decide(f); d.Index != 2 || d.Obstacle != 0 || !d.Reason.Is(content.NewerRecalled) {
		t.Errorf("got %+v, want the signed image, because of the recall", d)
	}
	f.Candidates[2].Age = LastResort
	if d := Decide(f); d.Obstacle != Recalled {
		t.Errorf("got %+v, want a denial rather than an image that is too new", d)
	}
}

// Checks can cost pulls, so none may be made for an image that an earlier check or a better image rules out.
func TestOutageDoesNotReleaseTheSuccessorOfAnAdmittedImage(t *testing.T) {
	admitted := goodImage(1, Admitted)
	admitted.Manifest = Undetermined
	if d := Decide(factsOf(admitted, goodImage(2, LastResort))); d.Obstacle != Unavailable {
		t.Errorf("got %+v, want the pull to fail until the registry responds", d)
	}
}

func TestChecksAreMadeOnlyWhenNeeded(t *testing.T) {
	f := factsOf(Candidate{Digest: digest(3)}, Candidate{Digest: digest(2), Age: OldEnough}, Candidate{Digest: digest(1), Age: OldEnough})
	var asked []Decision
	for d := Decide(f); d.Needs != 0; d = Decide(f) {
		asked = append(asked, d)
		x := &f.Candidates[d.Index]
		*map[Check]*Finding{CheckRecall: &x.Recall, CheckManifest: &x.Manifest, CheckSignature: &x.Signature}[d.Needs] = Passed
	}
	want := []Decision{{Needs: CheckRecall}, {Index: 1, Needs: CheckRecall}, {Index: 1, Needs: CheckManifest}, {Index: 1, Needs: CheckSignature}}
	if !slices.Equal(asked, want) {
		t.Errorf("the checks were %+v, want %+v", asked, want)
	}
}
