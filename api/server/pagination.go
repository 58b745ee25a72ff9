package server

import (
	"bytes"
	"encoding/base64"
	"maps"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/plain"
)

// Lists are sent in pages. Each page has a cursor, which the client passes back to get the next page. A cursor is the
// base64 form of a letter that identifies the list (its kind), followed by the key at which the page ended. Cursors are
// opaque to clients, work on every node, and stay valid while items are added or removed.

// The kinds of cursor, one for each list. Each comment names the list, and then the key that its cursor holds.
const (
	cursorActivity = 'a' // user actions: a time
	// cursorJobs marks a cursor for the list of jobs. The cursor holds a job's name.
	cursorJobs = 'j'
	// cursorRuns marks a cursor for the list of runs. The cursor holds a run number.
	cursorRuns = 'r'
	// cursorMachines marks a cursor for the list of a run's machines. The cursor holds the index of the next machine.
	cursorMachines = 'm'
	// cursorSkips marks a cursor for a list of skipped starts. The cursor holds a scheduled time if the list is for one
	// job, or a skipSortKey if the list is for all jobs.
	cursorSkips = 's'
	// cursorConfig marks a cursor for the configuration history. The cursor holds a revision number.
	cursorConfig = 'c'
	// cursorWindows marks a cursor for the list of maintenance windows. The cursor holds a maintenanceSortKey.
	cursorWindows = 'w'
	// cursorFleet marks a cursor for the list of all machines. The cursor holds a machine's name.
	cursorFleet         = 'f'
	cursorResources     = 'u' // shared resources: a resource's name
	cursorTokens        = 't' // tokens: a token's name and creation time
	cursorPlannedStarts = 'p' // planned starts: a start's time and ID
)

// Bit sizes for parseNumericPagination, named after the type that the cursor's number must fit into.
const (
	uint32Key = 32
	// int64Key is 63 because it excludes the sign bit.
	int64Key  = 63
	uint64Key = 64
)

// parsePagination parses the "limit" and "cursor" query parameters. It returns the page size, and the sort key of the
// last item on the previous page. kind is the expected type of cursor, such as cursorJobs.
func (c *apiCall) parsePagination(kind byte) (limit int, after string) {
	limit = c.limitParam()
	after, err := decodeCursor(kind, c.params["cursor"])
	c.recordParamError(err)
	return limit, after
}

// parseNumericPagination is like parsePagination, but for lists whose keys are numbers with the given bit size.
func (c *apiCall) parseNumericPagination(kind byte, bits int) (limit int, after uint64) {
	limit = c.limitParam()
	after, err := decodeNumericCursor(kind, c.params["cursor"], bits)
	c.recordParamError(err)
	return limit, after
}

// paginate sorts items by their map keys and returns the page that the request asks for. kind is the type of cursor,
// such as cursorTokens. Use it only for short lists, because every request sorts the whole list.
func paginate[T any](c *apiCall, view summary.View, kind byte, items map[string]T) (pageWithETag[T], error) {
	page := newEmptyPage[T](view)
	limit, after := c.parsePagination(kind)
	if c.paramErr != nil {
		return page, c.paramErr
	}

	last := ""
	for _, key := range slices.Sorted(maps.Keys(items)) {
		if key <= after {
			continue
		}
		if len(page.Items) == limit {
			page.NextCursor = encodeCursor(kind, last)
			return page, nil
		}
		page.Items = append(page.Items, items[key])
		last = key
	}
	return page, nil
}

func encodeCursor(kind byte, key string) string {
	return base64.RawURLEncoding.EncodeToString(append([]byte{kind}, key...))
}

func encodeNumericCursor(kind byte, n uint64) string {
	return encodeCursor(kind, strconv.FormatUint(n, 10))
}

// decodeCursor returns the item key in a pagination cursor, or "" for an empty cursor. It returns an error if the
// cursor is malformed or is not of the given kind.
func decodeCursor(kind byte, cursor string) (string, error) {
	if cursor == "" {
		return "", nil
	}
	raw, err := base64.RawURLEncoding.DecodeString(cursor)
	if err != nil || len(raw) < 2 || raw[0] != kind || !utf8.Valid(raw) {
		return "", invalidCursorError(cursor)
	}
	return string(raw[1:]), nil
}

// decodeNumericCursor returns the number in a cursor, or 0 for an empty cursor.
func decodeNumericCursor(kind byte, cursor string, bits int) (uint64, error) {
	key, err := decodeCursor(kind, cursor)
	if err != nil || key == "" {
		return 0, err
	}
	n, err := strconv.ParseUint(key, 10, bits)
	// Accept only what the server writes: a positive number without leading zeros.
	if err != nil || n == 0 || strconv.FormatUint(n, 10) != key {
		return 0, invalidCursorError(cursor)
	}
	return n, nil
}

func invalidCursorError(cursor string) error {
	return model.Errorf(model.CodeInvalid, "cursor %q does not belong to this list", cursor).
		WithHint("pass next_cursor from the previous page unchanged, or leave it out")
}

// pageWithETag is an api.Page that computes its own ETag.
type pageWithETag[T any] api.Page[T]

// newEmptyPage returns a page at the view's Raft index. Its items are encoded as [], not null.
func newEmptyPage[T any](view summary.View) pageWithETag[T] {
	return pageWithETag[T]{Items: []T{}, Index: view.Index()}
}

// encodeWithETag returns the page as JSON, and its ETag. The ETag does not cover p.Index, because that Raft index grows
// with every change of the replicated state, even if the items stay the same.
func (p pageWithETag[T]) encodeWithETag() (body []byte, tag string, err error) {
	body, err = plain.JSONLine(struct {
		Items      []T    `json:"items"`
		NextCursor string `json:"next_cursor"`
	}{p.Items, p.NextCursor})
	if err != nil {
		return nil, "", err
	}
	tag = computeETag(body)

	// Reopen the JSON object, and add the keys that the ETag does not cover.
	body = bytes.TrimRight(body, "}\n")
	body, err = appendPageJSONTrailer(body, p.Index, p.Notes)
	return body, tag, err
}

// appendPageJSONTrailer completes the JSON of an api.Page. It appends the "index" and "notes" keys and the closing
// brace to body.
func appendPageJSONTrailer(body []byte, index uint64, notes *api.FilterNotes) ([]byte, error) {
	body = append(body, `,"index":`...)
	body = strconv.AppendUint(body, index, 10)
	if notes != nil {
		encoded, err := plain.JSON(notes)
		if err != nil {
			return nil, err
		}
		body = append(body, `,"notes":`...)
		body = append(body, encoded...)
	}
	return append(body, "}\n"...), nil
}

// Responses are checked for etagEncoder by type assertion.
var (
	_ etagEncoder = pageWithETag[int]{}
	_ etagEncoder = preencodedListPage{}
)
