package delta

// run is a sequence of new tokens that have the shapes of old ones.
type run struct {
	at, n int   // among the new tokens
	old   int64 // the number of the first old token
}

const (
	// nearby is how many tokens, old or new, may lie between two runs that are found without an anchor.
	nearby = 128
	// minJump is how many tokens a copy must have to save more bytes than its jump costs.
	minJump = 24
)

// findRuns returns the runs that are worth a copy, in order. next is the old token after the last copy.
func (x *index) findRuns(runs []run, tokens []token, next int64) []run {
	for at := 0; at < len(tokens) && x.err == nil; {
		r, ok := x.continuation(tokens, at, next)
		if !ok {
			r, ok = x.search(tokens, at, next)
		}
		if !ok {
			break
		}
		runs = append(runs, r)
		at, next = r.at+r.n, r.old+int64(r.n)
	}
	return runs
}

// equal returns how many tokens have the shapes of the old ones from a number on.
func (x *index) equal(tokens []token, number int64) (n int) {
	for n < len(tokens) {
		old := x.from(number + int64(n))
		if len(old) == 0 {
			break
		}
		rest := tokens[n:]
		old = old[:min(len(old), len(rest))]
		for i, t := range old {
			if (t ^ rest[i]).shape() != 0 {
				return n + i
			}
		}
		n += len(old)
	}
	return n
}

// continuation finds the nearest run after a small change.
func (x *index) continuation(tokens []token, at int, next int64) (run, bool) {
	var space [nearby + anchorSize]token
	old := space[:copy(space[:], x.from(next))]
	old = space[:len(old)+copy(space[len(old):], x.from(next+int64(len(old))))]
	fresh := tokens[at:min(len(tokens), at+len(space))]
	for both := 0; both < 2*nearby && len(old) > 0; both++ {
		for i := max(0, both-min(nearby, len(fresh)-1)); i <= min(both, nearby, len(old)-1); i++ {
			j := both - i
			if (old[i]^fresh[j]).shape() == 0 && isWorthCopy(old[i:], fresh[j:], both) {
				return run{at + j, x.equal(tokens[at+j:], next+int64(i)), next + int64(i)}, x.err == nil
			}
		}
	}
	return run{}, false
}

// isWorthCopy reports whether two sequences begin alike for long enough. The further away they are, the likelier is it by chance.
func isWorthCopy(old, fresh []token, away int) bool {
	need := 4 + away/64 // bytes
	for i := range min(len(old), len(fresh)) {
		if (old[i] ^ fresh[i]).shape() != 0 {
			return false
		}
		need-- // about a byte is saved for the shape, and two for a distance
		if old[i] == fresh[i] && old[i].isMatch() {
			need -= 2
		}
		if need <= 0 {
			return true
		}
	}
	return false
}

// search finds the next run that has an anchor.
func (x *index) search(tokens []token, from int, next int64) (run, bool) {
	var hash uint64
	for i := from; i < len(tokens); i++ {
		hash = roll(hash, tokens[i])
		number, ok := x.find(hash)
		if !ok || i+1-from < anchorSize {
			continue
		}
		r := run{at: i + 1 - anchorSize, old: number}
		if r.n = x.equal(tokens[r.at:], number); r.n < anchorSize {
			continue
		}
		for r.at > from && x.equal(tokens[r.at-1:r.at], r.old-1) == 1 {
			r = run{r.at - 1, r.n + 1, r.old - 1}
		}
		if r.n >= minJump || x.canSkip(next, r.old) {
			return r, true
		}
	}
	return run{}, false
}

// canSkip reports whether a copy can begin without a jump. next is the old token after the last copy; negative: there was none.
func (x *index) canSkip(next, to int64) bool {
	return next > 0 && to >= next && to-next <= maxSkip && x.layerOf(next-1) == x.layerOf(to)
}
