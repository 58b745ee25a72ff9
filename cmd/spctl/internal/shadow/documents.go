package shadow

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/bounded"
)

// Server is a search server that has the Python program's documents.
type Server struct {
	Address string // may hold a user and a password
	Index   string // the beginning of the indices' names
	Client  *http.Client
}

const (
	pageSize  = 5000
	maxAnswer = 64 << 20
)

// kinds are the documents that are looked at, by their msg_type.
var kinds = map[string]Kind{"start": Started, "machine_start": Launched, "overlap": Overlapped, "no_machines": Empty}

// page is a part of what a search gives.
type page struct {
	Scroll string `json:"_scroll_id"`
	Hits   struct {
		Hits []struct {
			Source struct {
				Job  string    `json:"job_name"`
				Run  string    `json:"job_instance"`
				At   time.Time `json:"@timestamp"`
				Type string    `json:"msg_type"`
			} `json:"_source"`
		} `json:"hits"`
	} `json:"hits"`
}

// ReadDocuments reads the documents since a time.
func ReadDocuments(ctx context.Context, s Server, since time.Time) (*Records, error) {
	types := slices.Sorted(maps.Keys(kinds))
	query := map[string]any{
		"size": pageSize, "sort": []string{"_doc"}, "_source": []string{"job_name", "job_instance", "@timestamp", "msg_type"},
		"query": map[string]any{"bool": map[string]any{"filter": []any{
			map[string]any{"range": map[string]any{"@timestamp": map[string]any{"gte": since.UTC().Format(time.RFC3339)}}},
			map[string]any{"terms": map[string]any{"msg_type": types}},
		}}},
	}
	got, err := s.ask(ctx, http.MethodPost, "/"+url.PathEscape(s.Index)+"-*/_search?scroll=1m&ignore_unavailable=true", query)
	records := &Records{}
	for err == nil && len(got.Hits.Hits) > 0 {
		for i := range got.Hits.Hits {
			d := &got.Hits.Hits[i].Source
			records.add(d.Job, Entry{Kind: kinds[d.Type], Run: d.Run, At: d.At})
		}
		got, err = s.ask(ctx, http.MethodPost, "/_search/scroll", map[string]any{"scroll": "1m", "scroll_id": got.Scroll})
	}
	if err != nil {
		return nil, fmt.Errorf("read the old documents: %w", err)
	}
	if got.Scroll != "" {
		_, _ = s.ask(ctx, http.MethodDelete, "/_search/scroll", map[string]any{"scroll_id": got.Scroll}) //nolint:errcheck // it ends by itself
	}
	if len(records.Jobs) == 0 {
		return nil, fmt.Errorf("the indices %s-* have no documents since %s", s.Index, since.UTC().Format(time.RFC3339))
	}
	records.sort()
	return records, nil
}

func (s *Server) ask(ctx context.Context, method, path string, body any) (*page, error) {
	text, err := json.Marshal(body)
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, method, strings.TrimSuffix(s.Address, "/")+path, bytes.NewReader(text))
	if err != nil {
		return nil, errors.New("the address can't be used") // without it: it may hold a password
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := s.Client.Do(req)
	if err != nil {
		if inner := errors.Unwrap(err); inner != nil {
			err = inner
		}
		return nil, fmt.Errorf("%s does not answer: %w", req.URL.Host, bounded.Error(err))
	}
	defer resp.Body.Close()
	answer, err := bounded.ReadAll(resp.Body, maxAnswer)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", req.URL.Host, bounded.Error(err))
	}
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s answers %d: %.300s", req.URL.Host, resp.StatusCode, answer)
	}
	p := new(page)
	if err := json.Unmarshal(answer, p); err != nil {
		return nil, fmt.Errorf("%s: %w", req.URL.Host, bounded.Error(err))
	}
	return p, nil
}
