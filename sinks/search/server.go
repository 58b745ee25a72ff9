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
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/sys/bounded"
	"github.com/syscollective/saltpeter/internal/text/plain"
)

// requestTimeout limits one request. A busy server may need a long time for a large request.
const requestTimeout = time.Minute

// Limits on how much of a response is read.
const (
	// maxResponseBytes limits the size of a successful bulk response. The limit is larger than the one for requests,
	// because such a response can contain an error for each document, and an error may quote the document several
	// times.
	maxResponseBytes = 4 * maxBulkBytes
	// maxErrorResponseBytes limits how much of an error response is read.
	maxErrorResponseBytes = 64 << 10
)

// maxReasonBytes limits how much of a response is quoted in an error.
const maxReasonBytes = 300

var errTooLarge = errors.New("the server rejects requests of this size")

// Server is a client for Elasticsearch 7 or later, or OpenSearch. The two have the same API for the requests used here.
// Elastic's own client library is not used because it rejects OpenSearch.
type Server struct {
	Addresses []string // nodes of one cluster; the next is tried when one fails
	Index     string   // prefix of the index names
	Client    *http.Client
	// Authorize adds credentials to a request. It is called for each request, so that a changed password file takes
	// effect immediately.
	Authorize func(*http.Request) error

	failovers int // number of failed requests; selects the current address
}

// indexMappings is the request body that creates a daily index. It turns off date detection. Otherwise, if the day's
// first output were "2026-12-22", the server would expect a date in every later output. Likewise, a whole first
// duration would make that field an integer. Users' index templates still apply.
const indexMappings = `{"mappings":{"date_detection":false,` +
	`"properties":{"@timestamp":{"type":"date"},"duration":{"type":"float"}}}}`

// memoryLimitPattern matches the text with which a server refuses a request for lack of memory. Its groups are the
// sizes of the request and of the limit.
var memoryLimitPattern = regexp.MustCompile(`_operation_bytes=(\d+), max_\w+=(\d+)`)

// exceedsMemoryLimit reports whether the response says that even an idle server would have no memory for the request.
func exceedsMemoryLimit(response []byte) bool {
	match := memoryLimitPattern.FindSubmatch(response)
	if match == nil {
		return false
	}
	size, _ := strconv.Atoi(string(match[1]))
	limit, _ := strconv.Atoi(string(match[2]))
	return size > limit
}

// createIndex tries to create a daily index. It returns false only after a temporary failure, which the caller should
// retry later. Responses such as "already exists" or "permission denied" count as success, because documents can be
// sent anyway.
func (s *Server) createIndex(ctx context.Context, index string) bool {
	status, _, err := s.requestWithFailover(ctx, http.MethodPut, "/"+index, "application/json", []byte(indexMappings))
	return err == nil && status < http.StatusInternalServerError && status != http.StatusTooManyRequests
}

// sendBulk sends the documents in one request, and returns one result for each, in the same order.
func (s *Server) sendBulk(ctx context.Context, batch []*bulkItem) ([]bulkItemResult, error) {
	var body bytes.Buffer
	for _, item := range batch {
		body.Write(item.encoded)
	}

	status, response, err := s.requestWithFailover(ctx, http.MethodPost, "/_bulk", "application/x-ndjson", body.Bytes())
	switch {
	case err != nil:
		return nil, err
	case status == http.StatusRequestEntityTooLarge,
		status == http.StatusTooManyRequests && exceedsMemoryLimit(response):
		return nil, errTooLarge
	case status != http.StatusOK:
		return nil, fmt.Errorf("the server returned HTTP %d: %s",
			status, plain.SingleLine(errorReason(response), maxReasonBytes))
	}

	// The response has one item for each document, keyed by the requested action: {"items": [{"create": {...}}, ...]}.
	var decoded struct{ Items []map[string]bulkItemResult }
	if err := json.Unmarshal(response, &decoded); err != nil || len(decoded.Items) != len(batch) {
		start := response[:min(len(response), maxErrorResponseBytes)]
		excerpt := plain.SingleLine(string(start), maxReasonBytes)
		return nil, fmt.Errorf("the server's response does not match the %d documents sent: %s", len(batch), excerpt)
	}
	results := make([]bulkItemResult, len(batch))
	for i := range decoded.Items {
		results[i] = decoded.Items[i]["create"]
	}
	return results, nil
}

// requestWithFailover sends an HTTP request to the current server address. After a connection error or a 5xx status, it
// tries the other addresses in turn.
func (s *Server) requestWithFailover(
	ctx context.Context, method, path, contentType string, body []byte,
) (status int, response []byte, err error) {
	var errs []error
	for range s.Addresses {
		address := s.Addresses[s.failovers%len(s.Addresses)]
		status, response, err = s.requestOneAddress(ctx, address, method, path, contentType, body)
		if err == nil && status < http.StatusInternalServerError {
			return status, response, nil
		}

		s.failovers++
		if err != nil {
			errs = append(errs, err)
		}
		if ctx.Err() != nil {
			return 0, nil, ctx.Err()
		}
	}

	// All addresses have failed. If the last one responded, return its 5xx response.
	if status != 0 {
		return status, response, nil
	}
	return 0, nil, errors.Join(errs...)
}

func (s *Server) requestOneAddress(
	ctx context.Context, address, method, path, contentType string, body []byte,
) (int, []byte, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	req, err := http.NewRequestWithContext(ctx, method, strings.TrimSuffix(address, "/")+path, bytes.NewReader(body))
	if err != nil {
		// Omit the URL, because it may contain a password.
		return 0, nil, errors.New("invalid URL")
	}
	req.Header.Set("Content-Type", contentType)
	if err := s.Authorize(req); err != nil {
		return 0, nil, err
	}

	resp, err := s.Client.Do(req)
	if err != nil {
		err = cmp.Or(errors.Unwrap(err), err) // remove the URL that net/http adds
		return 0, nil, fmt.Errorf("%s does not answer: %w", req.URL.Host, bounded.ShortenError(err))
	}
	defer resp.Body.Close()

	var response []byte
	if resp.StatusCode == http.StatusOK {
		response, err = bounded.ReadAll(resp.Body, maxResponseBytes)
	} else {
		// An error response is only quoted, so it may be truncated.
		response, err = io.ReadAll(io.LimitReader(resp.Body, maxErrorResponseBytes))
	}
	if err != nil {
		return 0, nil, fmt.Errorf("%s: %w", req.URL.Host, bounded.ShortenError(err))
	}
	return resp.StatusCode, response, nil
}

// errorReason extracts the type and reason from a server's error response. It returns the whole response if that fails.
func errorReason(response []byte) string {
	var e struct{ Error struct{ Type, Reason string } }
	if json.Unmarshal(response, &e) == nil && e.Error.Type != "" {
		return e.Error.Type + ": " + e.Error.Reason
	}
	return string(response)
}
