package backup

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/fsm"
)

func TestUploadSendsOvertakenPartsAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const parts, roundTrip = 80, time.Second
		var mu sync.Mutex
		next := 0
		upload := partUpload{send: func(part *fsm.RestorePart) error {
			delay := roundTrip + time.Duration(part.Part)
			if part.Part == 20 {
				delay += roundTrip / 2
			}
			time.Sleep(delay)
			mu.Lock()
			defer mu.Unlock()
			if part.Part > next {
				return errors.New("a part is missing")
			}
			next = max(next, part.Part+1)
			return nil
		}}
		start := time.Now()

		var err error
		for i := range parts {
			err = errors.Join(err, upload.add(&fsm.RestorePart{Part: i}))
		}
		err = errors.Join(err, upload.waitUntilAtMost(0))

		if took := time.Since(start); err != nil || next != parts || took > parts/3*roundTrip {
			t.Errorf("%d parts arrived in %s, with the error %v; want all in a third of %d round trips",
				next, took, err, parts)
		}
	})
}
