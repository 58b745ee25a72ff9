package summary

import (
	"cmp"
	"context"
	"crypto/sha256"
	"io"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// OutputGroup is a set of machines of one run that have the same result and exactly the same output.
type OutputGroup struct {
	First    model.Target
	Machines []string
	// IsUnread is true if the outputs could not be read, and so may differ.
	IsUnread bool
}

type outputGroupKey struct {
	state        model.TargetState
	code, signal int
	reason       string
	size         uint64
	digest       [sha256.Size]byte
	isUnread     bool
}

// OutputGroups groups all machines of a run. Failures come first, and then the larger groups. It counts as
// a search.
func (s *Summarizer) OutputGroups(ctx context.Context, r *model.Run) ([]*OutputGroup, error) {
	if err := s.service.searchLimiter.acquire(ctx); err != nil {
		return nil, err
	}
	defer s.service.searchLimiter.release()

	var targets []model.Target
	countBySize := map[uint64]int{}
	s.View.TargetsOf(r.Num, fromFirstTarget, func(t model.Target) bool {
		targets = append(targets, t)
		countBySize[t.StoredBytes]++
		return true
	})

	var groups []*OutputGroup
	byKey := map[outputGroupKey]*OutputGroup{}
	buf := make([]byte, 64<<10)
	for _, t := range targets {
		key := outputGroupKey{state: t.State, code: t.Code, signal: t.Signal, reason: t.Text, size: t.StoredBytes}
		if t.StoredBytes > 0 && countBySize[t.StoredBytes] > 1 {
			var err error
			if key.digest, err = s.digestOutput(ctx, t.Ref, buf); err != nil {
				key = outputGroupKey{state: t.State, code: t.Code, signal: t.Signal, reason: t.Text, isUnread: true}
			}
		}
		if byKey[key] == nil {
			byKey[key] = &OutputGroup{First: t, IsUnread: key.isUnread}
			groups = append(groups, byKey[key])
		}
		byKey[key].Machines = append(byKey[key].Machines, t.Machine)
	}
	for _, g := range groups {
		slices.Sort(g.Machines)
	}
	slices.SortFunc(groups, func(a, b *OutputGroup) int {
		return cmp.Or(
			cmp.Compare(targetStateSortKey(a.First.State), targetStateSortKey(b.First.State)),
			cmp.Compare(len(b.Machines), len(a.Machines)),
			cmp.Compare(a.Machines[0], b.Machines[0]),
		)
	})
	return groups, nil
}

func (s *Summarizer) digestOutput(
	ctx context.Context, ref model.TargetRef, buf []byte,
) (digest [sha256.Size]byte, err error) {
	if ctx.Err() != nil {
		return digest, ctx.Err()
	}
	s.service.searchLimiter.letOtherSearchesRun()
	output, err := s.service.Node.Output(ctx, ref)
	if err != nil {
		return digest, err
	}
	hash := sha256.New()
	_, err = io.CopyBuffer(hash, io.NewSectionReader(output, 0, output.Size()), buf)
	hash.Sum(digest[:0])
	return digest, err
}
