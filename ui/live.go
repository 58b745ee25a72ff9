package ui

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/api/summary"
)

// A browser holds one stream for all its open tabs. It tells when there is something new, at most once a second, upon which the script
// fetches the view of its page; and it carries the output that tabs follow, as HTML, from the offset that each of them has. So a browser
// that was cut off goes on anywhere, on any node.

const (
	newsEvery  = time.Second           // at most: that there is news
	pieceEvery = 50 * time.Millisecond // at most: output
	aliveEvery = 15 * time.Second      // at least: something
	writeTime  = 30 * time.Second      // for a browser to take what was sent
	maxFollows = 32                    // outputs in one stream
)

// news is what the browser compares with what it shows.
type news struct {
	Index  uint64 `json:"index"`
	Leader string `json:"leader"`
}

// piece is a part of an output.
type piece struct {
	ID    string `json:"id"`
	Next  int64  `json:"next"`
	Style string `json:"style"`
	HTML  string `json:"html"`
	Final bool   `json:"final"`
}

// follow is an output that a tab follows.
type follow struct {
	id     string
	next   int64
	paint  painter
	stored summary.Output
	more   <-chan struct{} // closed when there is more than was read
	rest   bool            // there was more already
	done   bool
}

type stream struct {
	visit   *server.PageRequest
	w       http.ResponseWriter
	rc      *http.ResponseController
	follows []*follow
	told    news
	toldAt  time.Time
	sentAt  time.Time
	buf     bytes.Buffer
}

func live(w http.ResponseWriter, r *http.Request, visit *server.PageRequest) error {
	s := &stream{visit: visit, w: w, rc: http.NewResponseController(w)}
	if err := s.parse(r); err != nil {
		return err
	}
	release, err := visit.Stream()
	if err != nil {
		return err
	}
	defer release()
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // proxies in front must not hold it back
	w.WriteHeader(http.StatusOK)
	for s.collect() && s.flush() && s.wait(r) {
	}
	return nil
}

// parse reads what to follow: each parameter "out" has an id, run, machine, offset and style, one after the other.
func (s *stream) parse(r *http.Request) error {
	given := r.URL.Query()["out"]
	if len(given) > maxFollows {
		return saltpeter.Errorf(saltpeter.CodeInvalid, "more than %d outputs in one stream", maxFollows)
	}
	for _, text := range given {
		part := strings.Split(text, "\n")
		if len(part) != 5 {
			return saltpeter.Errorf(saltpeter.CodeInvalid, "out has %d parts, not 5", len(part))
		}
		next, err := strconv.ParseInt(part[3], 10, 64)
		if err != nil || next < 0 {
			return saltpeter.Errorf(saltpeter.CodeInvalid, "%q is no offset", part[3])
		}
		f := &follow{id: part[0], next: next, paint: painter{parseStyle(part[4])}}
		// One that can't be opened now, as its node is away, does not keep the others: the browser asks again.
		state, err := s.visit.Look(r.Context())
		if err == nil {
			f.stored, err = state.Output(r.Context(), part[1], part[2])
		}
		if err == nil {
			s.follows = append(s.follows, f)
		}
	}
	return nil
}

// collect gathers what is new.
func (s *stream) collect() bool {
	now := news{Index: s.visit.Index(), Leader: s.visit.Leader()}
	if now != s.told && time.Since(s.toldAt) >= newsEvery {
		s.told, s.toldAt = now, time.Now()
		s.put("news", now)
	}
	for _, f := range s.follows {
		if !f.done && !s.read(f) {
			return false
		}
	}
	return true
}

// read takes one piece of an output.
func (s *stream) read(f *follow) bool {
	f.more = f.stored.More() // before anything is read: nothing is missed
	final := f.stored.Final()
	text := make([]byte, max(min(f.stored.Size()-f.next, shownOutput), 0))
	n, err := f.stored.ReadAt(text, f.next)
	if err != nil && !errors.Is(err, io.EOF) {
		return false
	}
	f.rest = n == shownOutput
	last := final && f.next+int64(n) >= f.stored.Size()
	var b bytes.Buffer
	taken := f.paint.output(&b, text[:n], f.next, f.stored.Gaps(), last)
	if f.next += int64(taken); taken > 0 || last {
		f.done = last
		s.put("piece", piece{f.id, f.next, f.paint.style.String(), b.String(), last})
	}
	return true
}

func (s *stream) put(kind string, v any) {
	body, err := json.Marshal(v)
	if err != nil {
		return // no shape has a field that could fail
	}
	fmt.Fprintf(&s.buf, "event: %s\ndata: %s\n\n", kind, body)
}

func (s *stream) flush() bool {
	if s.buf.Len() == 0 {
		if time.Since(s.sentAt) < aliveEvery {
			return true
		}
		s.buf.WriteString(": still here\n\n")
	}
	s.sentAt = time.Now()
	if err := s.rc.SetWriteDeadline(time.Now().Add(writeTime)); err != nil && !errors.Is(err, http.ErrNotSupported) {
		return false
	}
	_, err := s.w.Write(s.buf.Bytes())
	s.buf.Reset()
	return err == nil && s.rc.Flush() == nil
}

// wait waits until there may be something to send, and reports whether to go on.
func (s *stream) wait(r *http.Request) bool {
	pause := time.NewTimer(pieceEvery)
	defer pause.Stop()
	select {
	case <-pause.C:
	case <-r.Context().Done():
		return false
	}
	second := time.NewTimer(newsEvery)
	defer second.Stop()
	ends := []reflect.SelectCase{receive(r.Context().Done()), receive(s.visit.Stopping()), receive(second.C)}
	for _, f := range s.follows {
		if f.rest {
			return true
		}
		if !f.done {
			ends = append(ends, receive(f.more))
		}
	}
	chosen, _, _ := reflect.Select(ends)
	return chosen > 1 && !s.visit.Ended()
}

func receive[T any](c <-chan T) reflect.SelectCase {
	return reflect.SelectCase{Dir: reflect.SelectRecv, Chan: reflect.ValueOf(c)}
}
