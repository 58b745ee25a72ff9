package backup

import "github.com/syscollective/saltpeter/fsm"

// maxPartsInFlight is enough to keep a link with a long round trip busy.
const maxPartsInFlight = 8

// partUpload commits the parts of a backup in order, without waiting for each before it sends the next.
type partUpload struct {
	send     func(*fsm.RestorePart) error
	inFlight []sentPart // oldest first
}

type sentPart struct {
	part   *fsm.RestorePart
	result chan error
}

// add sends a part, and waits until there is room for the next.
func (u *partUpload) add(part *fsm.RestorePart) error {
	result := make(chan error, 1)
	go func() { result <- u.send(part) }()
	u.inFlight = append(u.inFlight, sentPart{part, result})
	return u.waitUntilAtMost(maxPartsInFlight - 1)
}

// waitUntilAtMost waits until no more than limit parts are in flight. If it returns an error, none are.
//
// A part is refused if it overtakes another, as after a change of leader. The parts behind it are then refused too, so
// all of them are sent again, one by one.
func (u *partUpload) waitUntilAtMost(limit int) (err error) {
	for len(u.inFlight) > limit {
		oldest := u.inFlight[0]
		u.inFlight = u.inFlight[1:]
		if <-oldest.result != nil && err == nil {
			limit = 0
			err = u.send(oldest.part)
		}
	}
	return err
}
