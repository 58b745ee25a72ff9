package fsm

import (
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
)

// The change feed is the cluster's numbered list of events. A reader delivers those events to one destination, such as
// a notification channel or a search server. The state stores each reader's position in the feed, so that a new leader
// continues where the old one stopped. Views share the list of readers, so every change is made to a copy.

// Limits on the change feed readers that the state tracks.
const (
	maxFeedReaders     = 256
	maxReaderNameBytes = 128
	maxReaderTextBytes = 1 << 10
)

// MoveReader is the command that records how far a reader has read the change feed. The position never moves backward,
// so the command is safe to repeat. If Reader.Next is 0, the reader is removed.
type MoveReader struct {
	Reader model.FeedReader `cbor:"1,keyasint"`
}

// Code implements [Command].
func (*MoveReader) Code() Code { return CodeMoveReader }

func (c *MoveReader) apply(a *applier) any {
	reader := c.Reader
	if reader.Name == "" || len(reader.Name) > maxReaderNameBytes {
		return newRefusal(model.CodeInvalid, "a reader needs a name of up to %d bytes", maxReaderNameBytes)
	}
	// Truncate the reader's error messages.
	for _, text := range []*string{&reader.StallReason, &reader.Refusal} {
		if len(*text) > maxReaderTextBytes {
			*text = strings.ToValidUTF8((*text)[:maxReaderTextBytes], "")
		}
	}

	i, exists := a.s.findFeedReader(reader.Name)
	switch {
	case reader.Next == 0:
		a.s.removeFeedReader(reader.Name)
	case !exists && len(a.s.Readers) >= maxFeedReaders:
		return newRefusal(model.CodeConflict, "the limit of %d event readers is reached", maxFeedReaders)
	case !exists:
		a.s.Readers = slices.Insert(slices.Clone(a.s.Readers), i, reader)
	case a.s.Readers[i].Next <= reader.Next: // never move backward
		a.s.Readers = slices.Clone(a.s.Readers)
		a.s.Readers[i] = reader
	}
	return Done{}
}

// findFeedReader returns the index of the named reader in the sorted list s.Readers. If there is no such reader, it
// returns the index at which to insert it.
func (s *state) findFeedReader(name string) (index int, exists bool) {
	return slices.BinarySearchFunc(s.Readers, name, func(r model.FeedReader, name string) int {
		return strings.Compare(r.Name, name)
	})
}

func (s *state) removeFeedReader(name string) {
	if i, exists := s.findFeedReader(name); exists {
		s.Readers = slices.Delete(slices.Clone(s.Readers), i, i+1)
	}
}

// syncSearchReaders adds and removes change feed readers after the settings have changed. Each configured search server
// (Elasticsearch or OpenSearch) has one reader.
func (a *applier) syncSearchReaders(old, current *model.Settings) {
	// Clusters that haven't activated Rules1 leave the readers as they are.
	if !a.s.rulesActive(tracksSearchReaders) {
		return
	}

	servers := [...]struct{ readerName, oldURL, currentURL string }{
		{model.ReaderElasticsearch, old.Elasticsearch, current.Elasticsearch},
		{model.ReaderOpensearch, old.Opensearch, current.Opensearch},
	}
	for _, server := range servers {
		switch {
		case server.currentURL == "":
			a.s.removeFeedReader(server.readerName)
		case server.oldURL == "":
			// The new reader starts at the next event, so earlier events never reach the server.
			a.s.addFeedReader(server.readerName, a.env.Millis)
		}
	}
}

// addFeedReader adds a change feed reader that starts at the next event, unless the reader already exists.
func (s *state) addFeedReader(name string, millis int64) {
	if i, exists := s.findFeedReader(name); !exists {
		reader := model.FeedReader{Name: name, Next: s.FeedNext, AdvancedMillis: millis}
		s.Readers = slices.Insert(slices.Clone(s.Readers), i, reader)
	}
}

// FeedReaders returns the change feed readers with their positions, sorted by name. The caller must not modify the
// slice.
func (v *View) FeedReaders() []model.FeedReader { return v.s.Readers }
