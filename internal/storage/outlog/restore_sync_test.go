package outlog

import (
	"errors"
	"sync"
	"testing"

	"github.com/syscollective/saltpeter/internal/test/crashfs"
)

// Restore may remove the files of a manifest that is being synced. That is not a disk failure, so the store must keep
// working.
func TestRestoreDuringSync(t *testing.T) {
	peer := mustOpen(t, crashfs.New(1), testDir, testOpts, nil)
	appendUntilSegment(t, peer, 6, 60, Key{1, 1}, Key{1, 2})
	peerManifest := roundTripManifest(t, peer.Manifest())
	for round := range 30 {
		opts := testOpts
		opts.Origin = "b"
		s := mustOpen(t, crashfs.New(uint64(round)), testDir, opts, nil)
		appendUntilSegment(t, s, 4, 50, Key{2, 1})
		ownManifest := s.Manifest()
		var wg sync.WaitGroup
		wg.Go(func() {
			if err := s.Sync(ownManifest); err != nil && !errors.Is(err, ErrStale) {
				t.Errorf("Sync during Restore = %v, want nil or ErrStale", err)
			}
		})
		must(t, s.Restore(peerManifest))
		wg.Wait()
		assertErrorIs(t, s.Sync(ownManifest), ErrStale)
		must(t, s.Err())
		must(t, s.Sync(s.Manifest()))
	}
}
