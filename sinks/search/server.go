package search

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/bounded"
	"github.com/syscollective/saltpeter/internal/plain"
)

// requestTimeout bounds one request; a server under load may take long for a large one.
const requestTimeout = time.Minute

// Limits of what is read of an answer, in bytes.
const (
	maxAnswer      = 4 * bulkBytes // an error may quote a document's value more than once
	maxErrorAnswer = 64 << 10
)

// maxReason limits how much of an answer is quoted, in bytes.
const maxReason = 300

var errTooLarge = errors.New("the server rejects requests of this size")

// Server is a search server: Elasticsearch from 7 on, or OpenSearch. The two are alike in what is used here, and Elastic's own client
// refuses the other.
type Server struct {
	Addresses []string // of one cluster: the next is taken when one does not answer
	Index     string   // the beginning of the indices' names
	Client    *http.Client
	// Authorize adds what the server asks for. It is called for each request, so that a changed file with a password counts at once.
	Authorize func(*http.Request) error

	next int // counts the addresses that failed
}

// mappings keep what the first document of a day happens to look like from deciding for all others: an output 2026-12-22 would make
// the field a date. Users' templates still count.
const mappings = `{"mappings":{"date_detection":false,"properties":{"@timestamp":{"type":"date"}}}}`

// createIndex makes a day's index, and reports whether there is no more to do about it: who may not do that, or finds it there, goes on all
// the same.
func (s *Server) createIndex(ctx context.Context, index string) bool {
	status, _, err := s.ask(ctx, http.MethodPut, "/"+index, "application/json", []byte(mappings))
	return err == nil && status < http.StatusInternalServerError && status != http.StatusTooManyRequests
}

// answer is the server's to one document.
type answer struct {
	Status int
	Error  *struct{ Type, Reason string }
}

func (s *Server) bulk(ctx context.Context, batch []*item) ([]answer, error) {
	var body bytes.Buffer
	for _, it := range batch {
		body.Write(it.lines)
	}
	status, text, err := s.ask(ctx, http.MethodPost, "/_bulk", "application/x-ndjson", body.Bytes())
	switch {
	case err != nil:
		return nil, err
	case status == http.StatusRequestEntityTooLarge:
		return nil, errTooLarge
	case status != http.StatusOK:
		return nil, fmt.Errorf("the server answers %d: %s", status, plain.Line(explain(text), maxReason))
	}
	var got struct{ Items []map[string]answer }
	if err := json.Unmarshal(text, &got); err != nil || len(got.Items) != len(batch) {
		begin := plain.Line(string(text[:min(len(text), maxErrorAnswer)]), maxReason)
		return nil, fmt.Errorf("the server's answer does not match the %d documents sent: %s", len(batch), begin)
	}
	answers := make([]answer, len(batch))
	for i := range got.Items {
		answers[i] = got.Items[i]["create"]
	}
	return answers, nil
}

// ask asks one of the addresses, and the others where that does not answer.
func (s *Server) ask(ctx context.Context, method, path, kind string, body []byte) (status int, text []byte, err error) {
	var errs []error
	for range s.Addresses {
		at := s.Addresses[s.next%len(s.Addresses)]
		status, text, err = s.askOne(ctx, at, method, path, kind, body)
		if err == nil && status < http.StatusInternalServerError {
			return status, text, nil
		}
		s.next++
		if err != nil {
			errs = append(errs, err)
		}
		if ctx.Err() != nil {
			return 0, nil, ctx.Err()
		}
	}
	if status != 0 {
		return status, text, nil
	}
	return 0, nil, errors.Join(errs...)
}

func (s *Server) askOne(ctx context.Context, at, method, path, kind string, body []byte) (int, []byte, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, strings.TrimSuffix(at, "/")+path, bytes.NewReader(body))
	if err != nil {
		return 0, nil, errors.New("the address can't be used") // without it: it may hold a password
	}
	req.Header.Set("Content-Type", kind)
	if err := s.Authorize(req); err != nil {
		return 0, nil, err
	}
	resp, err := s.Client.Do(req)
	if err != nil {
		err = cmp.Or(errors.Unwrap(err), err) // without the address that net/http adds
		return 0, nil, fmt.Errorf("%s does not answer: %w", req.URL.Host, bounded.Error(err))
	}
	defer resp.Body.Close()
	var text []byte
	if resp.StatusCode == http.StatusOK {
		text, err = bounded.ReadAll(resp.Body, maxAnswer)
	} else {
		text, err = io.ReadAll(io.LimitReader(resp.Body, maxErrorAnswer)) // it is only quoted
	}
	if err != nil {
		return 0, nil, fmt.Errorf("%s: %w", req.URL.Host, bounded.Error(err))
	}
	return resp.StatusCode, text, nil
}

// explain gives the reason of an error that a server sends.
func explain(text []byte) string {
	var e struct{ Error struct{ Type, Reason string } }
	if json.Unmarshal(text, &e) == nil && e.Error.Type != "" {
		return e.Error.Type + ": " + e.Error.Reason
	}
	return string(text)
}

// ofTheDocument are errors that a document will always have. Any other is the server's: a closed index, or no shard left.
var ofTheDocument = []string{"mapper_parsing_exception", "document_parsing_exception", "strict_dynamic_mapping_exception"}

// ofItsFields begin the reasons of an illegal_argument_exception that are the document's. It also stands for an alias without an index to write to,
// and for a pipeline that is gone: those the administrator can mend.
var ofItsFields = []string{"Document contains at least one immense term", "Limit of total fields"}

func (a *answer) ofTheDocument() bool {
	if a.Status != http.StatusBadRequest || a.Error == nil {
		return false
	}
	return slices.Contains(ofTheDocument, a.Error.Type) ||
		slices.ContainsFunc(ofItsFields, func(begin string) bool { return strings.HasPrefix(a.Error.Reason, begin) })
}

// verdict is what becomes of a document.
type verdict int

const (
	stored   verdict = iota
	hopeless         // the server will never take it
	blocked          // its index takes nothing until the administrator does something: it is read-only or closed, or can't be made
	later            // the server is busy
)

func (a *answer) verdict() verdict {
	switch {
	case a.Status == http.StatusConflict || a.Status/100 == 2:
		return stored
	case a.ofTheDocument():
		return hopeless
	case a.Error != nil && (a.Error.Type == "cluster_block_exception" || a.Status/100 == 4 && a.Status != http.StatusTooManyRequests):
		return blocked
	}
	return later
}

func (a *answer) reason() string {
	if a.Error == nil {
		return fmt.Sprintf("the server answers %d", a.Status)
	}
	return plain.Line(a.Error.Type+": "+a.Error.Reason, maxReason)
}
