package client

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"strconv"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/bounded"
)

// Answer is a node's response, both decoded and as raw JSON.
type Answer[T any] struct {
	Value T
	Raw   json.RawMessage
}

// getJSON sends a GET request for path, and decodes the JSON response.
func getJSON[T any](ctx context.Context, c *Client, path string) (Answer[T], error) {
	return getJSONWithQuery[T](ctx, c, path, nil)
}

// getJSONWithQuery is like getJSON, but adds query parameters to the request.
func getJSONWithQuery[T any](ctx context.Context, c *Client, path string, query url.Values) (Answer[T], error) {
	return doJSONRequest[T](ctx, c, request{method: http.MethodGet, path: path, query: query})
}

// sendJSON sends a request that needs no retry or timeout options, and decodes the JSON response. body may be nil.
func sendJSON[T any](ctx context.Context, c *Client, method, path string, body any) (Answer[T], error) {
	return doJSONRequest[T](ctx, c, request{method: method, path: path, body: body})
}

// doJSONRequest sends a request and decodes its JSON response.
func doJSONRequest[T any](ctx context.Context, c *Client, r request) (Answer[T], error) {
	resp, err := c.send(ctx, r)
	if err != nil {
		return Answer[T]{}, err
	}
	defer resp.Body.Close() //nolint:errcheck // the body was only read

	result, err := decodeResponse[T](resp)
	// If the response to a write was cut short, the write may have taken effect.
	if r.isWrite() && model.CodeOf(err) == model.CodeUnavailable {
		return result, outcomeUnknownError(err)
	}
	return result, err
}

// decodeResponse decodes a JSON response. The caller must close its body.
func decodeResponse[T any](resp *http.Response) (Answer[T], error) {
	var result Answer[T]
	raw, err := bounded.ReadAll(resp.Body, maxResponseBytes)
	if errors.Is(err, bounded.ErrTooLarge) {
		return result, model.Errorf(model.CodeInternal, "%w", err).WithHint(wrongAddressHint)
	}
	if err != nil {
		return result, model.Errorf(model.CodeUnavailable, "the response was cut short: %w", err)
	}
	if err := json.Unmarshal(raw, &result.Value); err != nil {
		const format = "the answer does not look like a saltpeter node's: %w"
		return result, model.Errorf(model.CodeInternal, format, err).WithHint(wrongAddressHint)
	}
	result.Raw = bytes.TrimSpace(raw)
	return result, nil
}

// List holds the items of a paginated list, both decoded and as raw JSON. It combines all pages that were fetched.
type List[T any] struct {
	Items []T
	Raw   []json.RawMessage
	Next  string           // cursor of the next page; empty at the end of the list
	Index uint64           // log index of the state from which the last page was read
	Notes *api.FilterNotes // combined from all pages; nil if there are none
}

// Where returns a copy of the list with only the items for which keep returns true.
func (l List[T]) Where(keep func(*T) bool) List[T] {
	kept := List[T]{Items: []T{}, Raw: []json.RawMessage{}, Next: l.Next, Index: l.Index, Notes: l.Notes}
	for i := range l.Items {
		if keep(&l.Items[i]) {
			kept.Items = append(kept.Items, l.Items[i])
			kept.Raw = append(kept.Raw, l.Raw[i])
		}
	}
	return kept
}

// noLimit is the limit that makes listAll fetch the whole list.
const noLimit = 0

// maxPageSize is the largest number of items that the client requests in one page.
const maxPageSize = 1000

// listAll fetches pages until it has limit items or the list ends. A limit of 0 means no limit.
func listAll[T any](ctx context.Context, c *Client, path string, query url.Values, limit int) (List[T], error) {
	params := url.Values{}
	maps.Copy(params, query)
	result := List[T]{Items: []T{}, Raw: []json.RawMessage{}}
	for {
		pageSize := maxPageSize
		if limit > 0 {
			pageSize = min(pageSize, limit-len(result.Raw))
		}
		params.Set("limit", strconv.Itoa(pageSize))
		page, err := getJSONWithQuery[api.Page[json.RawMessage]](ctx, c, path, params)
		if err != nil {
			return result, err
		}

		result.Raw = append(result.Raw, page.Value.Items...)
		result.Next = page.Value.NextCursor
		result.Index = page.Value.Index
		if notes := page.Value.Notes; notes != nil {
			// Only the first page has notes about the names in the filters. Only the last has those on the history.
			result.Notes = cmp.Or(result.Notes, notes)
			result.Notes.HistoryFrom = notes.HistoryFrom
			result.Notes.ShorterHistoryJobs = notes.ShorterHistoryJobs
		}

		reachedLimit := limit > 0 && len(result.Raw) >= limit
		if result.Next == "" || reachedLimit {
			break
		}
		params.Set("cursor", result.Next)
	}

	for _, raw := range result.Raw {
		var item T
		if err := json.Unmarshal(raw, &item); err != nil {
			return result, model.Errorf(model.CodeInternal, "can't decode an item of %s: %w", path, err)
		}
		result.Items = append(result.Items, item)
	}
	return result, nil
}
