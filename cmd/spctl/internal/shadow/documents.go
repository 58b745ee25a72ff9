package shadow

import (
	"bytes"
	"cmp"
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

	"github.com/syscollective/saltpeter/internal/sys/bounded"
)

// SearchServer is an Elasticsearch or OpenSearch server to which the Python Saltpeter, this program's predecessor,
// wrote its log entries.
type SearchServer struct {
	Address string // URL, which may include a user name and password
	Index   string // prefix of the index names
	Client  *http.Client
}

const (
	pageSize        = 5000
	maxResponseSize = 64 << 20
)

// kindByMsgType maps the msg_type field of a search server's document to the kind of log entry. Documents with any
// other msg_type are not requested.
var kindByMsgType = map[string]LogEntryKind{
	"start": Started, "machine_start": Launched, "overlap": Overlapped, "no_machines": NoTargets,
}

// searchPage is one page of search results from Elasticsearch or OpenSearch.
type searchPage struct {
	ScrollID string `json:"_scroll_id"`
	Hits     struct {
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

// ReadFromSearchServer reads the Python Saltpeter's log entries from an Elasticsearch or OpenSearch server, starting at
// the given time. It returns an error if there are none.
func ReadFromSearchServer(ctx context.Context, server SearchServer, since time.Time) (*RunLog, error) {
	// The scroll API returns the results in pages. Each page has the ID with which to request the next one.
	searchPath := "/" + url.PathEscape(server.Index) + "-*/_search?scroll=1m&ignore_unavailable=true"
	page, err := server.request(ctx, http.MethodPost, searchPath, logEntryQuery(since))
	records := &RunLog{}
	for err == nil && len(page.Hits.Hits) > 0 {
		for i := range page.Hits.Hits {
			doc := &page.Hits.Hits[i].Source
			records.add(doc.Job, LogEntry{Kind: kindByMsgType[doc.Type], Run: doc.Run, At: doc.At})
		}
		nextPage := map[string]any{"scroll": "1m", "scroll_id": page.ScrollID}
		page, err = server.request(ctx, http.MethodPost, "/_search/scroll", nextPage)
	}
	if err != nil {
		return nil, fmt.Errorf("read the old documents: %w", err)
	}

	// Release the search on the server.
	if page.ScrollID != "" {
		body := map[string]any{"scroll_id": page.ScrollID}
		_, _ = server.request(ctx, http.MethodDelete, "/_search/scroll", body) //nolint:errcheck // it expires anyway
	}

	if len(records.Jobs) == 0 {
		return nil, fmt.Errorf("the indices %s-* have no documents since %s",
			server.Index, since.UTC().Format(time.RFC3339))
	}
	records.sort()
	return records, nil
}

// logEntryQuery returns the body of a search for the log entries since the given time.
func logEntryQuery(since time.Time) map[string]any {
	type object = map[string]any
	timeFilter := object{"range": object{"@timestamp": object{"gte": since.UTC().Format(time.RFC3339)}}}
	typeFilter := object{"terms": object{"msg_type": slices.Sorted(maps.Keys(kindByMsgType))}}
	return object{
		"size":    pageSize,
		"sort":    []string{"_doc"}, // index order, which is the cheapest
		"_source": []string{"job_name", "job_instance", "@timestamp", "msg_type"},
		"query":   object{"bool": object{"filter": []any{timeFilter, typeFilter}}},
	}
}

// request sends body to the server as JSON and decodes the response.
func (s *SearchServer) request(ctx context.Context, method, path string, body any) (*searchPage, error) {
	reqBody, err := json.Marshal(body)
	if err != nil {
		return nil, err
	}
	endpoint := strings.TrimSuffix(s.Address, "/") + path
	req, err := http.NewRequestWithContext(ctx, method, endpoint, bytes.NewReader(reqBody))
	if err != nil {
		return nil, errors.New("invalid search server address") // omit err, which may contain the password
	}
	req.Header.Set("Content-Type", "application/json")

	resp, err := s.Client.Do(req)
	if err != nil {
		// Remove the client's wrapping, which repeats the whole URL.
		err = cmp.Or(errors.Unwrap(err), err)
		return nil, fmt.Errorf("%s does not answer: %w", req.URL.Host, bounded.ShortenError(err))
	}
	defer resp.Body.Close()

	respBody, err := bounded.ReadAll(resp.Body, maxResponseSize)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", req.URL.Host, bounded.ShortenError(err))
	}
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s returned HTTP %d: %.300s", req.URL.Host, resp.StatusCode, respBody)
	}
	page := new(searchPage)
	if err := json.Unmarshal(respBody, page); err != nil {
		return nil, fmt.Errorf("%s: %w", req.URL.Host, bounded.ShortenError(err))
	}
	return page, nil
}
