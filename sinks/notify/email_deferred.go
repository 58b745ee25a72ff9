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

// maxDeferredMails limits the queue of one recipient. Beyond it, retryDeferred drops the oldest mails.
const maxDeferredMails = 100

// deferMail adds a mail to its recipient's queue. The caller holds e.mu.
func (e *Email) deferMail(m recipientMail) {
	if e.deferred == nil {
		e.deferred = map[string][]recipientMail{}
	}
	e.deferred[m.address] = append(e.deferred[m.address], m)
}

func (e *Email) deferredMails(address string) []recipientMail {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.deferred[address]
}

func (e *Email) hasDeferredMail() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return len(e.deferred) > 0
}

// retryDeferred sends each recipient's deferred mails in order, until the server defers one again. It gives up on mails
// that are rejected or older than maxEventAge.
func (e *Email) retryDeferred(ctx context.Context) {
	if !e.retrying.TryLock() {
		return
	}
	defer e.retrying.Unlock()
	for _, address := range e.To {
		queue := e.deferredMails(address)
		for i, m := range queue {
			_ = e.sendMails(ctx, queue[i:i+1]) // m holds the result
			mayWait := time.Since(m.created) < maxEventAge && len(queue)-i <= maxDeferredMails
			if !m.isDelivered() && !m.isRejected() && mayWait {
				break
			}
			e.removeOldestDeferred(address)
		}
	}
}

func (e *Email) removeOldestDeferred(address string) {
	e.mu.Lock()
	defer e.mu.Unlock()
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

// recordResult remembers whether the server has accepted or rejected a recipient's mail. The caller holds e.mu.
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

// deferredEvents returns the sequence number of each deferred mail's oldest event.
func (e *Email) deferredEvents() (seqs []uint64) {
	for _, address := range e.To {
		for _, m := range e.deferredMails(address) {
			if m.event != 0 {
				seqs = append(seqs, m.event)
			}
		}
	}
	return seqs
}

// recipientProblem describes the first recipient that doesn't get its mails, or returns "" if all do.
func (e *Email) recipientProblem() string {
	e.mu.Lock()
	defer e.mu.Unlock()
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
