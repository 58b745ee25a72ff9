package wrapper

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/wire"
)

const testCluster = "6f1c0a52-0000-4000-8000-000000000001"

// fakeState is the replicated state that the fake nodes share. Each run has one target.
type fakeState struct {
	mu          sync.Mutex
	targets     []*fakeTarget
	violations  []string // protocol violations by the wrapper
	lastContact time.Time
	maxSilence  time.Duration // longest gap between messages from a grant holder, as seen by the leader
}

// fakeTarget is one target in a fakeState.
type fakeTarget struct {
	entry      wire.RunAssignment
	spec       model.CommandSpec
	state      model.TargetState
	nonce      [32]byte
	nextSeq    uint64
	seenFrames map[uint64][]byte // each frame as it first arrived, even if it was not committed
	out        []byte
	gaps       []outputGap
	started    int
	final      *wire.Message
	updates    []wire.Type
	grants     int
	unknown    bool // the nodes respond as if the run did not exist
}

// outputGap records a skip frame: size bytes are missing after offset bytes of the received output.
type outputGap struct {
	offset int
	size   uint64
}

func newFakeState(specs ...model.CommandSpec) *fakeState {
	state := &fakeState{}
	for i, spec := range specs {
		state.targets = append(state.targets, &fakeTarget{
			entry: wire.RunAssignment{
				RunNum: uint64(i + 1), Run: spec.Run, Job: spec.Job, AllowOverlap: true, State: "launched",
				HeartbeatMS: 5000, StartWindowMS: 60000,
			},
			spec: spec, state: model.Launched, nextSeq: 1, seenFrames: map[uint64][]byte{},
		})
	}
	return state
}

func (s *fakeState) addViolation(text string) { s.violations = append(s.violations, text) }

// fakeNode is a fake gateway. Tests may change its fields while it is serving, if they hold state.mu.
type fakeNode struct {
	state             *fakeState
	down              bool          // rejects connections
	paused            bool          // accepts connections, but reads nothing
	noLeader          bool          // responds to requests with retry, and commits nothing
	leaderAge         time.Duration // the age that it reports; negative means never
	isolatedAt        time.Time     // if set, the reported leader age grows from this time on
	commitDelay       time.Duration // between an update and its commit
	grantDelay        time.Duration // before a grant is sent
	startRejection    string        // if not empty, start requests are rejected with this text
	helloRejection    string        // if not empty, hellos are finally rejected with this text
	redirectHello     bool          // rejects hellos, so that the wrapper tries another node
	omitRequestNum    bool          // grants don't name the request that they answer
	omitAcks          bool          // commits are not acknowledged
	holdGrantsUntil   time.Time     // grants are delayed until this time
	dropEvery         int           // drops every n-th frame
	dropFrame         int           // drops the n-th frame of each connection
	ignoreStarts      bool          // start requests get no response
	heartbeatInterval time.Duration // as announced by the wrapper's last heartbeat
	urls              string        // the gateway list that it reports
	noStandby         bool          // has standby wrappers turned off
	stay              bool          // asks standby wrappers to stay
	handoverSpread    time.Duration
	window            uint64      // for the challenge
	standbyLinks      []*fakeLink // connections of standby wrappers, newest last
	links             []*fakeLink
	hellos            int
	lastHello         wire.Message
	dials             int
}

// isolate cuts a node off from the leader.
func (n *fakeNode) isolate() { n.noLeader, n.isolatedAt = true, time.Now() }

func (n *fakeNode) leaderAgeMS() *int64 {
	age := n.leaderAge
	if !n.isolatedAt.IsZero() {
		age += time.Since(n.isolatedAt)
	}
	ms := age.Milliseconds()
	return &ms
}

// fakeNet is a Dialer that connects to fake nodes by URL.
type fakeNet map[string]*fakeNode

func (f fakeNet) Dial(ctx context.Context, url string) (Link, error) {
	node := f[strings.TrimSuffix(url, wire.Path)]
	node.state.mu.Lock()
	defer node.state.mu.Unlock()
	node.dials++
	if node.down {
		return nil, errors.New("connection refused")
	}
	l := &fakeLink{
		node: node, uplink: make(chan any, 100), downlink: make(chan *wire.Message, 256), closed: make(chan struct{}),
	}
	node.links = append(node.links, l)
	go l.serve()
	return l, nil
}

// closeLinks closes all connections to the node.
func (n *fakeNode) closeLinks() {
	n.state.mu.Lock()
	links := n.links
	n.links = nil
	n.state.mu.Unlock()
	for _, l := range links {
		l.Close()
	}
}

// fakeLink implements both ends of a connection to a fakeNode.
type fakeLink struct {
	node     *fakeNode
	uplink   chan any // *wire.Message or []byte
	downlink chan *wire.Message
	closed   chan struct{}
	once     sync.Once

	helloAccepted bool
	frameCount    int
	nonce         [32]byte
	targets       map[int]*fakeTarget
	opened        map[int]bool
}

func (l *fakeLink) ChannelBinding() []byte { return []byte("exporter") }
func (l *fakeLink) Close()                 { l.once.Do(func() { close(l.closed) }) }

func (l *fakeLink) sendToNode(ctx context.Context, item any) error {
	select {
	case <-l.closed:
		return io.ErrClosedPipe
	default:
	}
	select {
	case l.uplink <- item:
		return nil
	case <-l.closed:
		return io.ErrClosedPipe
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (l *fakeLink) Send(ctx context.Context, msg *wire.Message) error {
	b, err := wire.Encode(msg)
	if err != nil {
		return err
	}
	msg, err = wire.Decode(b)
	if err != nil {
		return err
	}
	return l.sendToNode(ctx, msg)
}

func (l *fakeLink) SendFrame(ctx context.Context, f *wire.Frame) error {
	state := l.node.state
	state.mu.Lock()
	if t := l.targets[f.Run]; t != nil && f.Seq >= t.nextSeq+cmp.Or(l.node.window, maxUnackedFrames) {
		state.addViolation(fmt.Sprintf("frame %d is outside of the window from %d", f.Seq, t.nextSeq))
	}
	state.mu.Unlock()
	return l.sendToNode(ctx, wire.AppendFrame(nil, f))
}

func (l *fakeLink) Recv(ctx context.Context) (*wire.Message, error) {
	select {
	case msg := <-l.downlink:
		return msg, nil
	case <-l.closed:
		return nil, io.EOF
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (l *fakeLink) sendToWrapper(msg wire.Message) {
	select {
	case l.downlink <- &msg:
	case <-l.closed:
	}
}

// serve runs the node's end of the connection until it is closed.
func (l *fakeLink) serve() {
	state := l.node.state
	l.targets, l.opened = map[int]*fakeTarget{}, map[int]bool{}
	if !l.waitWhilePaused() {
		return
	}
	state.mu.Lock()
	age := l.node.leaderAgeMS()
	state.mu.Unlock()
	l.sendToWrapper(wire.Message{
		Type:           wire.TypeChallenge,
		Versions:       []int{1},
		Cluster:        testCluster,
		Challenge:      make([]byte, 32),
		LeaderAge:      age,
		AckWindow:      l.node.window,
		AcceptsStandby: !l.node.noStandby,
	})
	var pending []func()
	for {
		var item any
		select {
		case item = <-l.uplink:
		case <-l.closed:
			return
		}
		if !l.waitWhilePaused() {
			return
		}
		state.mu.Lock()
		commit, respond := l.handle(item)
		delay, noLeader := l.node.commitDelay, l.node.noLeader
		state.mu.Unlock()
		pending = append(pending, commit)
		if len(l.uplink) > 0 && len(pending) < 8 && respond == nil {
			continue // more items are queued, so commit them together
		}
		// Always let time pass. Otherwise a frame that keeps being dropped would be requested in an endless loop at one
		// fake instant.
		delay = max(delay, time.Millisecond)
		// Updates stay pending until there is a leader.
		if noLeader {
			if respond != nil && l.sleep(delay) {
				respond()
			}
			continue
		}
		if !l.sleep(delay) {
			return // uncommitted updates are lost with the connection
		}
		state.mu.Lock()
		for _, commitOne := range pending {
			if commitOne != nil {
				commitOne()
			}
		}
		state.mu.Unlock()
		pending = nil
		if respond != nil {
			respond()
		}
		l.sendAcks()
	}
}

// waitWhilePaused blocks while the node is paused. It returns false if the connection is closed first.
func (l *fakeLink) waitWhilePaused() bool {
	for {
		l.node.state.mu.Lock()
		paused := l.node.paused
		l.node.state.mu.Unlock()
		if !paused {
			return true
		}
		if !l.sleep(100 * time.Millisecond) {
			return false
		}
	}
}

func (l *fakeLink) sleep(d time.Duration) bool {
	if d == 0 {
		return true
	}
	select {
	case <-time.After(d):
		return true
	case <-l.closed:
		return false
	}
}

// sendAcks acknowledges the committed updates of every target that is open on this connection.
func (l *fakeLink) sendAcks() {
	for ordinal := range l.opened {
		target := l.targets[ordinal]
		l.node.state.mu.Lock()
		msg := wire.Message{
			Type:           wire.TypeAck,
			Run:            ordinal,
			NextSeq:        target.nextSeq,
			Started:        target.started > 0,
			FinalCommitted: target.final != nil,
		}
		omitAcks := l.node.omitAcks
		l.node.state.mu.Unlock()
		if !omitAcks {
			l.sendToWrapper(msg)
		}
	}
}

// handle processes one message or frame, with the state locked. commit applies it to the replicated state, and respond
// sends the response after that. Either may be nil.
func (l *fakeLink) handle(item any) (commit, respond func()) {
	if state := l.node.state; len(l.opened) > 0 && !l.node.noLeader {
		if !state.lastContact.IsZero() {
			state.maxSilence = max(state.maxSilence, time.Since(state.lastContact))
		}
		state.lastContact = time.Now()
	}
	if b, ok := item.([]byte); ok {
		return l.handleFrame(b)
	}
	msg := item.(*wire.Message)
	node, state := l.node, l.node.state
	if msg.Type == wire.TypeBeat {
		node.heartbeatInterval = time.Duration(msg.AfterMS) * time.Millisecond
		response := wire.Message{
			Type: wire.TypeBeat, BeatNum: msg.BeatNum, LeaderAge: node.leaderAgeMS(), URLs: node.urls,
			KeepStandby:      node.stay,
			HandoverSpreadMS: node.handoverSpread.Milliseconds(),
		}
		return nil, func() { l.sendToWrapper(response) }
	}
	needsLeader := msg.Type == wire.TypeHello || msg.Type == wire.TypeResume ||
		msg.Type == wire.TypeStart || msg.Type == wire.TypeLocked
	if node.noLeader && needsLeader {
		return nil, func() { l.sendToWrapper(wire.Message{Type: wire.TypeRetry, Run: msg.Run, AfterMS: 300}) }
	}
	switch msg.Type {
	case wire.TypeHello:
		return nil, l.handleHello(msg)
	case wire.TypeResume:
		return nil, l.handleResume(msg)
	case wire.TypeStandby:
		return nil, l.handleWait(msg)
	}
	l.bindTarget(msg)
	t := l.targets[msg.Run]
	if t == nil {
		state.addViolation("word without a place: " + string(msg.Type))
		return nil, nil
	}
	if msg.Type == wire.TypeStart {
		if node.ignoreStarts {
			return nil, nil
		}
		return nil, l.handleStart(t, msg)
	}
	if msg.Type == wire.TypeLocked {
		return func() { t.updates = append(t.updates, msg.Type); t.state = model.NotStarted },
			func() { l.sendToWrapper(wire.Message{Type: wire.TypeAck, Run: msg.Run, FinalCommitted: true}) }
	}
	if !l.opened[msg.Run] && !(msg.Type == wire.TypeDeclined && l.helloAccepted) {
		state.addViolation("word before grant or resume: " + string(msg.Type))
	}
	return l.handleUpdate(t, msg)
}

func (l *fakeLink) handleHello(msg *wire.Message) func() {
	l.node.hellos++
	l.node.lastHello = *msg
	if reason := l.node.helloRejection; reason != "" {
		return func() { l.sendToWrapper(wire.Message{Type: wire.TypeRefused, Text: reason, Final: true}) }
	}
	if l.node.redirectHello {
		return func() { l.sendToWrapper(wire.Message{Type: wire.TypeRefused, Text: "try another node"}) }
	}
	l.helloAccepted = true
	copy(l.nonce[:], msg.Nonce)
	runs := wire.Message{Type: wire.TypeRuns}
	for i, t := range l.node.state.targets {
		l.targets[i] = t
		entry := t.entry
		entry.State = t.state.String()
		runs.Runs = append(runs.Runs, entry)
	}
	return func() { l.sendToWrapper(runs) }
}

func (l *fakeLink) handleStart(t *fakeTarget, msg *wire.Message) func() {
	reject := func(text string) func() {
		return func() { l.sendToWrapper(wire.Message{Type: wire.TypeRefused, Run: msg.Run, Text: text, Final: true}) }
	}
	switch {
	case l.node.startRejection != "":
		return reject(l.node.startRejection)
	case t.state == model.Launched:
		t.state, t.nonce = model.Granted, l.nonce
	case t.state != model.Granted || t.nonce != l.nonce:
		return reject("state " + t.state.String())
	}
	l.opened[msg.Run] = true
	t.grants++
	spec := t.spec
	requestNum := msg.RequestNum
	if l.node.omitRequestNum {
		requestNum = 0
	}
	delay := l.node.grantDelay
	if wait := time.Until(l.node.holdGrantsUntil); wait > 0 {
		delay = wait + time.Duration(requestNum)*time.Millisecond // keeps the grants in order
	}
	return func() {
		go func() {
			if l.sleep(delay) {
				l.sendToWrapper(wire.Message{Type: wire.TypeGrant, Run: msg.Run, RequestNum: requestNum, Spec: &spec})
			}
		}()
	}
}

func (l *fakeLink) handleResume(msg *wire.Message) func() {
	var t *fakeTarget
	for _, candidate := range l.node.state.targets {
		if candidate.entry.RunNum == msg.RunNum && candidate.entry.Target == msg.Target {
			t = candidate
		}
	}
	if t == nil || t.unknown {
		return func() { l.sendToWrapper(wire.Message{Type: wire.TypeResumed, Run: msg.Run, State: wire.StateUnknown}) }
	}
	// After the final update, the state no longer knows the grant holder.
	if t.final != nil {
		return func() {
			l.sendToWrapper(wire.Message{Type: wire.TypeResumed, Run: msg.Run, State: t.state.String(), Done: true})
		}
	}
	if sha256.Sum256(msg.Secret) != t.nonce {
		if t.state != model.Waiting && t.state != model.Launched {
			return func() {
				l.sendToWrapper(wire.Message{Type: wire.TypeRefused, Run: msg.Run, Text: "not the winner", Final: true})
			}
		}
		return func() { l.sendToWrapper(wire.Message{Type: wire.TypeResumed, Run: msg.Run, State: t.state.String()}) }
	}
	l.nonce = t.nonce
	l.targets[msg.Run], l.opened[msg.Run] = t, true
	if t.state == model.Granted {
		spec := t.spec
		return func() {
			l.sendToWrapper(wire.Message{
				Type: wire.TypeGrant, Run: msg.Run, RequestNum: msg.RequestNum, Spec: &spec, NextSeq: t.nextSeq,
			})
		}
	}
	response := wire.Message{
		Type: wire.TypeResumed, Run: msg.Run, State: t.state.String(), NextSeq: t.nextSeq, Started: t.started > 0,
	}
	return func() { l.sendToWrapper(response) }
}

// handleUpdate returns the commit and response functions for a control message from the grant holder.
func (l *fakeLink) handleUpdate(t *fakeTarget, msg *wire.Message) (func(), func()) {
	if t.unknown {
		return nil, func() { l.sendToWrapper(wire.Message{Type: wire.TypeRefused, Run: msg.Run, Text: "unknown run"}) }
	}
	gap := msg.Type == wire.TypeResult && msg.Seq > l.expectedSeq(t)
	commit := func() {
		t.updates = append(t.updates, msg.Type)
		switch msg.Type {
		case wire.TypeStarted:
			t.started++
			t.state = model.Started
		case wire.TypeResult:
			if msg.Seq == t.nextSeq && t.final == nil {
				t.final = msg
				t.nextSeq++
				t.state = model.OK
			}
		case wire.TypeDeclined:
			if t.final == nil {
				t.final = msg
				t.state = model.NotStarted
			}
		}
	}
	if gap {
		next := l.expectedSeq(t)
		return nil, func() { l.sendToWrapper(wire.Message{Type: wire.TypeExpect, Run: msg.Run, NextSeq: next}) }
	}
	return commit, nil
}

// expectedSeq returns the next sequence number that t expects, counting the frames that have arrived but are not
// committed yet.
func (l *fakeLink) expectedSeq(t *fakeTarget) uint64 {
	next := t.nextSeq
	for encoded := t.seenFrames[next]; encoded != nil; encoded = t.seenFrames[next] {
		frame, err := wire.ParseFrame(encoded)
		if err != nil {
			break
		}
		next += max(frame.SeqSpan, 1)
	}
	return next
}

// handleFrame returns the commit and response functions for an output frame. It records a violation if a sequence
// number arrives twice with different bytes.
func (l *fakeLink) handleFrame(encoded []byte) (func(), func()) {
	frame, err := wire.ParseFrame(encoded)
	t := l.targets[frame.Run]
	if err != nil || t == nil || !l.opened[frame.Run] {
		l.node.state.addViolation("frame that can't be taken")
		return nil, nil
	}
	if t.unknown {
		return nil, func() {
			l.sendToWrapper(wire.Message{Type: wire.TypeRefused, Run: frame.Run, Text: "unknown run"})
		}
	}
	l.frameCount++
	periodicDrop := l.node.dropEvery > 0 && l.frameCount%l.node.dropEvery == 0
	if l.frameCount == l.node.dropFrame || periodicDrop {
		return nil, nil
	}
	ordinal := frame.Run
	frame.Run = 0
	normalized := wire.AppendFrame(nil, &frame)
	// A committed frame may be resent as a skip frame, if another node's ack overtook the response to a resume.
	stale := frame.Kind == wire.FrameSkip && frame.Seq+frame.SeqSpan <= t.nextSeq
	if previous, ok := t.seenFrames[frame.Seq]; ok && !stale && !bytes.Equal(previous, normalized) {
		before, _ := wire.ParseFrame(previous)
		l.node.state.addViolation(fmt.Sprintf(
			"number %d came with other bytes: kind %d covers %d skipped %d at %d size %d, "+
				"before kind %d covers %d skipped %d at %d size %d; record is at %d",
			frame.Seq, frame.Kind, frame.SeqSpan, frame.SkippedBytes, frame.AtMillis, len(frame.Data),
			before.Kind, before.SeqSpan, before.SkippedBytes, before.AtMillis, len(before.Data), t.nextSeq))
	}
	if !stale {
		t.seenFrames[frame.Seq] = normalized
	}
	data := bytes.Clone(frame.Data)
	return func() {
		if frame.Seq != t.nextSeq {
			if frame.Seq > t.nextSeq {
				next := t.nextSeq
				go l.sendToWrapper(wire.Message{Type: wire.TypeExpect, Run: ordinal, NextSeq: next})
			}
			return
		}
		if frame.Kind == wire.FrameSkip {
			t.gaps = append(t.gaps, outputGap{len(t.out), frame.SkippedBytes})
			t.nextSeq += frame.SeqSpan
			return
		}
		t.out = append(t.out, data...)
		t.nextSeq++
	}, nil
}
