package notify

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// A mail server may defer one recipient and accept the others. That recipient's mails then wait in a queue of their
// own, so that they delay nobody else. The queue is only in memory, so the next leader resumes at its oldest event.
// The other recipients then get those events twice.

// maxDeferredMails limits the queue of one recipient. Beyond it, the oldest mail is dropped.
const maxDeferredMails = 100

func (e *Email) deferMail(m recipientMail) {
	if e.deferred == nil {
		e.deferred = map[string][]recipientMail{}
	}
	e.deferred[m.address] = append(e.deferred[m.address], m)
	if len(e.deferred[m.address]) > maxDeferredMails {
		e.removeOldestDeferred(m.address)
	}
}

// retryDeferred sends each recipient's deferred mails in order, until the server defers one again. It gives up on mails
// that are rejected or older than maxEventAge.
func (e *Email) retryDeferred(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, sendTimeout) // new messages are waiting
	defer cancel()
	for address, queue := range e.deferred {
		for i, m := range queue {
			_ = e.sendMails(ctx, queue[i:i+1]) // m holds the result
			if !m.isDelivered() && !m.isRejected() && time.Since(m.created) < maxEventAge {
				break
			}
			e.removeOldestDeferred(address)
		}
	}
}

func (e *Email) removeOldestDeferred(address string) {
	queue := e.deferred[address]
	e.recordResult(queue[0])
	if !queue[0].isDelivered() {
		e.logUndelivered(fmt.Errorf("gave up on a deferred mail to %s", address))
	}
	e.deferred[address] = queue[1:]
	if len(queue) == 1 {
		delete(e.deferred, address)
	}
}

// recordResult remembers whether the server has accepted or rejected a recipient's mail.
func (e *Email) recordResult(m recipientMail) {
	switch {
	case m.isDelivered():
		delete(e.rejected, m.address)
	case m.isRejected():
		if e.rejected == nil {
			e.rejected = map[string]string{}
		}
		e.rejected[m.address] = undeliveredError([]recipientMail{m}).Error()
	}
}

// oldestDeferredEvent returns the sequence number of the oldest event that a recipient has yet to get, or 0.
func (e *Email) oldestDeferredEvent() (oldest uint64) {
	for _, queue := range e.deferred {
		for _, m := range queue {
			if oldest == 0 || (m.event != 0 && m.event < oldest) {
				oldest = m.event
			}
		}
	}
	return oldest
}

// recipientProblem describes the first recipient that doesn't get its mails, or returns "" if all do.
func (e *Email) recipientProblem() string {
	getsNoMail := func(address string) bool { return len(e.deferred[address])+len(e.rejected[address]) > 0 }
	i := slices.IndexFunc(e.To, getsNoMail)
	switch {
	case i < 0:
		return ""
	case len(e.deferred[e.To[i]]) > 0:
		return "the mail server defers the mails to " + e.To[i]
	default:
		return e.rejected[e.To[i]]
	}
}
