package untidy

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/syscollective/saltpeter/app/delivery"
	"github.com/syscollective/saltpeter/app/output"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/await"
	"github.com/syscollective/saltpeter/sinks"
)

// The product's event forwarder polls in real time, so a world runs it only while a message is waiting. Its webhooks
// reach the world's mailbox through in-memory connections.

func TestMain(m *testing.M) {
	// The product's HTTP clients copy the default transport.
	http.DefaultTransport = &http.Transport{DialContext: dialMailbox, DisableKeepAlives: true}
	debug.SetGCPercent(800) // a world makes much garbage, and keeps little
	os.Exit(m.Run())
}

type mailboxKey struct{}

// mailbox is the forwarder's view of a world: it serves the change feed, saves the cursors and receives the messages.
type mailbox struct {
	records []sinks.Record // the change feed, decoded once

	mu       sync.Mutex
	world    *world
	awaited  map[string]uint64 // by reader, the last event that it must deliver
	finish   context.CancelFunc
	received []message
}

// deliver runs the event forwarder until it has delivered all events that are addressed to a channel.
func (w *world) deliver() {
	box := &w.mail
	next := uint64(1)
	if len(box.records) > 0 {
		next = box.records[len(box.records)-1].Seq + 1
	}
	if next >= w.store.View().NextEventSeq() {
		return
	}
	box.awaited = map[string]uint64{}
	w.check(output.NewFeed(w.store, nil).Records(next, func(r sinks.Record) bool {
		r.Encoded = bytes.Clone(r.Encoded)
		box.records = append(box.records, r)
		for _, channel := range r.Channels {
			box.awaited[model.ReaderOfChannel(channel)] = r.Seq
		}
		return true
	}))
	if len(box.awaited) == 0 {
		return
	}

	ctx, cancel := context.WithTimeout(context.WithValue(w.t.Context(), mailboxKey{}, box), await.Limit)
	defer cancel()
	box.world = w
	box.finish = cancel
	forwarder := &delivery.EventForwarder{
		ClusterID: "untidy", NodeName: "node", State: w.store, Feed: box, Outputs: noOutput{},
		PageURL: func(string, string) string { return "" }, Log: slog.New(slog.DiscardHandler),
	}
	w.check(forwarder.Lead(ctx, box))
	if len(box.awaited) > 0 {
		w.t.Fatalf("at %s: the events %v were not delivered", formatInstant(w.now), box.awaited)
	}

	slices.SortStableFunc(box.received, func(a, b message) int { return strings.Compare(a.channel, b.channel) })
	for _, m := range box.received {
		m.at = w.now
		job := w.job(m.Job)
		job.messages = append(job.messages, m)
		w.note(m.Job, "> %s: %s (%s, over %t, ended on %v)", m.channel, m.Title, m.Kind, m.Over, m.EndedOn)
	}
	box.received = nil
}

// Records implements sinks.RecordFeed.
func (b *mailbox) Records(from uint64, yield func(sinks.Record) bool) error {
	for i := range b.records {
		if b.records[i].Seq >= from && !yield(b.records[i]) {
			break
		}
	}
	return nil
}

// Changed implements sinks.RecordFeed. The feed doesn't change while the forwarder runs.
func (*mailbox) Changed() <-chan struct{} { return nil }

// Propose implements commit.TermProposer. It stops the forwarder once all cursors have passed the awaited events.
func (b *mailbox) Propose(_ context.Context, _ cluster.Priority, command fsm.Command) (any, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if move, ok := command.(*fsm.MoveReader); ok && move.Reader.Next > b.awaited[move.Reader.Name] {
		delete(b.awaited, move.Reader.Name)
	}
	if len(b.awaited) == 0 {
		b.finish()
	}
	return b.world.commit(command)
}

func dialMailbox(ctx context.Context, _, _ string) (net.Conn, error) {
	box, ok := ctx.Value(mailboxKey{}).(*mailbox)
	if !ok {
		return nil, errors.New("dial: the request belongs to no world")
	}
	client, server := net.Pipe()
	go func() {
		defer server.Close()
		if err := box.receive(server); err != nil {
			box.world.t.Errorf("receive a message: %v", err)
		}
	}()
	return client, nil
}

func (b *mailbox) receive(conn net.Conn) error {
	request, err := http.ReadRequest(bufio.NewReader(conn))
	if err != nil {
		return err
	}
	text, err := io.ReadAll(request.Body)
	if err != nil {
		return err
	}
	var body struct {
		Changes []message `json:"changes"`
	}
	if err := json.Unmarshal(text, &body); err != nil {
		return err
	}

	b.mu.Lock()
	for _, m := range body.Changes {
		m.channel = strings.TrimPrefix(request.URL.Path, "/")
		b.received = append(b.received, m)
	}
	b.mu.Unlock()
	_, err = io.WriteString(conn, "HTTP/1.1 204 No Content\r\n\r\n")
	return err
}

// noOutput implements sinks.OutputStore for commands that print nothing.
type noOutput struct{}

func (noOutput) ReadOutput(model.TargetRef, int64, []byte) (int, error) { return 0, io.EOF }

func (noOutput) Gaps(model.TargetRef) ([]model.OutputGap, error) { return nil, nil }
