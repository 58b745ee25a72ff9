package fsm

// mostWords is how many words, beside two for each job, gather before a new list begins. An old list goes with the last run that uses it, so
// machines that come and go don't add up.
const mostWords = 128 << 10

// settled reports whether a run will change only if something unusual happens.
func (r *run) settled() bool { return r.State.Final() && r.Backs == 0 }

// sweep packs some loose runs if enough have gathered. It is called after each entry, and does little more work than that entry has made.
func (s *state) sweep() {
	h := &s.runs
	budget := 2*int(h.blockRuns)*runWeight + 4*h.fresh*runWeight
	if h.fresh = 0; h.cursor == 0 {
		if h.weight < h.slack+h.loose.Len()*runWeight/8*btoi(!h.eager) { // a sweep looks at all that are loose, also those that stay so
			return
		}
		if h.weight, h.cursor = 0, 1; len(h.words.list) > mostWords+2*s.jobs.Len() {
			h.words = newLexicon()
		}
		clear(h.words.known) // or it holds on to old lists
	}
	for h.cursor != 0 && (budget > 0 || h.eager) {
		budget -= s.sweepBlock()
	}
}

// sweepBlock packs the loose runs of the next block that has any, and gives the weight of that work.
func (s *state) sweepBlock() (work int) {
	h := &s.runs
	var runs []*run
	h.loose.Ascend(h.cursor, func(num uint64, r *run) bool {
		if len(runs) > 0 && h.firstOf(num) != h.firstOf(runs[0].Num) {
			return false
		}
		runs = append(runs, r)
		return true
	})
	if len(runs) == 0 {
		h.cursor = 0
		return 0
	}
	first := h.firstOf(runs[0].Num)
	h.cursor = first + h.blockRuns
	var rows []*run
	for _, r := range runs {
		if work += runWeight / 8; !r.settled() {
			continue
		}
		if h.tooLarge(r) {
			h.loose.Set(r.Num, h.withLargeTargets(r))
			h.cursor = max(first, 1) // that was enough for one step
			return work + 8*int(r.size())
		}
		if j, _ := s.jobs.Get(r.Job); !s.readOften(j, r) {
			rows = append(rows, r)
		}
	}
	if len(rows) == 0 {
		return work
	}
	for _, r := range rows {
		h.forgetLoose(r)
	}
	return work + h.fold(first, rows)*runWeight
}

// tooLarge reports whether a run's targets have to go to the shelf before it can be a row.
func (h *history) tooLarge(r *run) bool {
	return r.size() >= h.large && (r.packed == nil || r.packed.item == nil)
}

// withLargeTargets gives a copy of a run whose targets are on the shelf.
func (h *history) withLargeTargets(r *run) *run {
	c, data := *r, appendTargets(nil, r, h.words)
	c.setPacked(&packedTargets{count: int(r.size()), words: h.words.list, item: h.shelf.Put(data)})
	c.gen = 0 // the next change weighs it again
	return &c
}

// fold puts runs into their block, and gives how many that has.
func (h *history) fold(first uint64, runs []*run) int {
	old, _ := h.blocks.Get(first)
	b := h.newBlock(first, old, runs)
	h.setBlock(old, b)
	return b.alive
}

// readOften reports whether a run stays loose because every list of jobs shows it, or because its block is still filling up.
func (s *state) readOften(j *job, r *run) bool {
	shown := j != nil && j.Active && (j.LastEnd == r.Num || len(j.Runs) > 0 && j.Runs[len(j.Runs)-1] == r.Num)
	return !s.runs.eager && (shown || s.runs.firstOf(r.Num) == s.runs.firstOf(s.LastRun))
}
