package scheduler

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// The leader launches only what it can answer. A connected wrapper needs a place in the window from when it is sent a
// launch, or asks to start, until the leader has answered. The other machines wait in a queue, in which jobs take
// turns. Times are readings of the leader's activeTimeClock.

const (
	minWindowSize   = 64
	firstWindowSize = 2 * minWindowSize
	// maxWindowSize leaves room for operators' requests on the links between nodes.
	maxWindowSize = 2000
	// turnsPerWindow is how many turns of large jobs fill the window. Each turn costs a request to every node.
	turnsPerWindow = 3

	// The window's size follows how long the leader's goroutines wait for the CPU, because Raft's heartbeats wait as
	// long. The time to a grant would be a worse measure: a slow link needs a larger window, not a smaller one.
	maxCPUWait     = 60 * time.Millisecond
	resizeInterval = 50 * time.Millisecond

	// A run within nearDeadline of its deadline gets urgentTurns turns for each turn of another job.
	nearDeadline = time.Minute
	urgentTurns  = 4
)

// launchQueue hands out the places of the window.
type launchQueue struct {
	clock   *activeTimeClock
	minSize int
	// isCongested is a further reason to shrink the window. It may be nil.
	isCongested func() bool
	// isOverloaded is a further condition for a job's wait to count as backlog. It may be nil.
	isOverloaded func(job string, wait time.Duration) bool
	isBusy       chan struct{} // wakes resizeWhileBusy; capacity 1

	mu         sync.Mutex    // guards the fields below, and all jobs and tickets
	size, used int           // places of the window
	shrunkAt   time.Duration // when resize last found the nodes busy, or 0
	// sent holds the targets that have a place, and whose wrappers have not asked to start yet.
	sent         map[model.TargetRef]bool
	answering    int  // requests that have a place
	hasAnswered  bool // since the last resize
	heldRequests int  // requests that wait for a place

	jobs     map[string]*queuedJob
	order    heap[*queuedJob]
	position uint64 // of the job that had the last turn
	arrivals uint64 // numbers the jobs

	// resumeAt holds the next machine of each job whose last run ended in the queue.
	resumeAt    map[string]string
	lostStartAt map[string]time.Duration // by job
}

// queuedJob is a job that has tickets in the queue.
type queuedJob struct {
	name string
	// requests come from wrappers that Salt has started, and go before launches to standby wrappers.
	requests, launches []*queueTicket
	// position grows with each place that the job gets. The job with the lowest position is next.
	position, arrival uint64
	heapIndex         int

	since  time.Duration
	served int // places that the job has got since then
}

func (j *queuedJob) less(other *queuedJob) bool {
	return j.position < other.position || (j.position == other.position && j.arrival < other.arrival)
}

func (j *queuedJob) heapIndexPtr() *int { return &j.heapIndex }

func (j *queuedJob) nextTicket() *queueTicket {
	if len(j.requests) > 0 {
		return j.requests[0]
	}
	return j.launches[0]
}

// queueTicket asks for places for some machines of one run.
type queueTicket struct {
	job       string
	run       uint64
	since     time.Duration
	deadline  time.Duration // 0 if the run has none
	isRequest bool
	waiting   int           // machines that have no place yet
	places    int           // places that awaitPlaces has yet to return
	wake      chan struct{} // signals new places; capacity 1
}

func newLaunchQueue(clock *activeTimeClock) *launchQueue {
	return &launchQueue{
		clock:       clock,
		isBusy:      make(chan struct{}, 1),
		minSize:     minWindowSize,
		size:        firstWindowSize,
		sent:        make(map[model.TargetRef]bool),
		jobs:        make(map[string]*queuedJob),
		resumeAt:    make(map[string]string),
		lostStartAt: make(map[string]time.Duration),
	}
}

// update calls change while it holds q.mu, and then hands out the free places.
func (q *launchQueue) update(change func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	change()

	for job, ok := q.order.peek(); ok; job, ok = q.order.peek() {
		ticket := job.nextTicket()
		count := min(ticket.waiting, max(q.size/turnsPerWindow, minSaltWindowSize))
		if q.used+count > q.size {
			break
		}
		q.giveTurnLocked(job, ticket, count)
	}
	if q.isBusyLocked() {
		sleep.NotifyNonBlocking(q.isBusy)
	}
}

func (q *launchQueue) isBusyLocked() bool { return len(q.jobs) > 0 || q.used > minWindowSize }

func (q *launchQueue) giveTurnLocked(job *queuedJob, ticket *queueTicket, count int) {
	cost := count * urgentTurns
	untilDeadline := ticket.deadline - q.clock.now()
	if untilDeadline > 0 && untilDeadline < nearDeadline {
		cost = count
	}
	q.position = job.position
	job.position += uint64(cost)
	job.served += count
	q.order.push(job)

	q.used += count
	ticket.places += count
	ticket.waiting -= count
	sleep.NotifyNonBlocking(ticket.wake)
	if ticket.waiting == 0 {
		q.removeLocked(ticket)
	}
}

// addLocked queues a ticket. Its owner must call leave in the end.
func (q *launchQueue) addLocked(ticket *queueTicket) {
	job := q.jobs[ticket.job]
	if job == nil {
		// A new job comes almost next. If it came exactly next, a stream of small jobs could stop a large one.
		q.arrivals++
		job = &queuedJob{
			name: ticket.job, position: q.position + urgentTurns, arrival: q.arrivals, heapIndex: notInHeap,
			since: q.clock.now(),
		}
		q.jobs[job.name] = job
		q.order.push(job)
	}
	ticket.wake = make(chan struct{}, 1)
	if ticket.isRequest {
		job.requests = append(job.requests, ticket)
		q.heldRequests++
	} else {
		job.launches = append(job.launches, ticket)
	}
}

func (q *launchQueue) removeLocked(ticket *queueTicket) {
	job := q.jobs[ticket.job]
	list := &job.launches
	if ticket.isRequest {
		list = &job.requests
		q.heldRequests--
	}
	i := slices.Index(*list, ticket)
	*list = slices.Delete(*list, i, i+1)
	if len(job.requests)+len(job.launches) == 0 {
		delete(q.jobs, job.name)
		q.order.remove(job)
	}
}

// awaitPlaces returns the number of places that the ticket has got, or 0 if ctx ends first.
func (q *launchQueue) awaitPlaces(ctx context.Context, ticket *queueTicket) int {
	for {
		q.mu.Lock()
		places := ticket.places
		ticket.places = 0
		q.mu.Unlock()
		if places > 0 || ctx.Err() != nil {
			return places
		}
		select {
		case <-ticket.wake:
		case <-ctx.Done():
		}
	}
}

// leave withdraws what is left of a ticket.
func (q *launchQueue) leave(ticket *queueTicket) {
	q.update(func() {
		q.used -= ticket.places
		if ticket.waiting > 0 {
			q.removeLocked(ticket)
		}
	})
}

// assignPlaces gives places from awaitPlaces to targets of a run, and frees those that are left over.
func (q *launchQueue) assignPlaces(places int, run uint64, targets []uint32) {
	q.update(func() {
		before := len(q.sent)
		for _, target := range targets {
			q.sent[model.TargetRef{Run: run, Target: target}] = true
		}
		q.used -= places - (len(q.sent) - before)
	})
}

// freePlaces frees the places of those targets whose wrappers have not asked to start.
func (q *launchQueue) freePlaces(run uint64, targets []uint32) {
	q.update(func() {
		before := len(q.sent)
		for _, target := range targets {
			delete(q.sent, model.TargetRef{Run: run, Target: target})
		}
		q.used -= before - len(q.sent)
	})
}

// swapResumePoint stores the machine with which the job's next run should begin, or "", and returns the previous one.
func (q *launchQueue) swapResumePoint(job, machine string) string {
	q.mu.Lock()
	defer q.mu.Unlock()
	previous := q.resumeAt[job]
	delete(q.resumeAt, job)
	if machine != "" {
		q.resumeAt[job] = machine
	}
	return previous
}

// resizeWhileBusy adjusts the window's size until ctx is done.
func (q *launchQueue) resizeWhileBusy(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-q.isBusy:
		}
		q.resize(sleep.MeasureCPUWait(ctx, resizeInterval))
	}
}

func (q *launchQueue) resize(cpuWait time.Duration) {
	isCongested := q.isCongested != nil && q.isCongested()
	q.update(func() {
		// While nothing commits, the leader is idle only because the work piles up.
		isStalled := q.answering > 0 && !q.hasAnswered
		q.hasAnswered = false
		switch {
		case (cpuWait > maxCPUWait || isCongested) && q.isBusyLocked():
			q.size = max(q.size*3/4, q.minSize)
			q.shrunkAt = q.clock.now()
		case cpuWait < maxCPUWait/2 && len(q.jobs) > 0 && !isStalled:
			q.size = min(q.size*9/8, maxWindowSize)
		}
	})
}
