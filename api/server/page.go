package server

import (
	"bytes"
	"encoding/base64"
	"maps"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// listing is a Page that makes its own tag.
type listing[T any] api.Page[T]

// encode gives the list in JSON. The tag is made without index, which grows with every change of the replicated state.
func (p listing[T]) encode() (body []byte, tag string, err error) {
	body, err = encode(struct {
		Items      []T    `json:"items"`
		NextCursor string `json:"next_cursor"`
	}{p.Items, p.NextCursor})
	if err != nil {
		return nil, "", err
	}
	tag = etag(body)
	body = append(bytes.TrimRight(body, "}\n"), `,"index":`...)
	return append(strconv.AppendUint(body, p.Index, 10), "}\n"...), tag, nil
}

// A cursor is the key of the last item of a page, with a letter for the list that it belongs to. It is opaque to
// clients and stays good while items are added or dropped, on every node.
const (
	cursorActivity  = 'a' // time
	cursorJobs      = 'j' // name
	cursorRuns      = 'r' // number
	cursorMachines  = 'm' // next position in the run
	cursorSkips     = 's' // first tick
	cursorConfig    = 'c' // number of a revision
	cursorWindows   = 'w' // windowCursor
	cursorFleet     = 'f' // name
	cursorResources = 'u' // name
	cursorTokens    = 't' // name and time of creation
)

// place gives how many items a page has at most, and the key or number after which it begins.
func (c *call) place(list byte) (limit int, after string) {
	limit = c.limit()
	after, err := decodeCursor(list, c.params["cursor"])
	c.refuse(err)
	return limit, after
}

// numberedPlace is place for lists whose cursors are numbers of so many bits.
func (c *call) numberedPlace(list byte, bits int) (limit int, after uint64) {
	limit = c.limit()
	after, err := decodeNumber(list, c.params["cursor"], bits)
	c.refuse(err)
	return limit, after
}

// pageOf gives the page of a short list that a request asks for, in the order of the items' keys.
func pageOf[T any](c *call, v summary.View, list byte, items map[string]T) (listing[T], error) {
	page := listing[T]{Items: []T{}, Index: v.Index()}
	limit, after := c.place(list)
	if c.invalid != nil {
		return page, c.invalid
	}
	last := ""
	for _, key := range slices.Sorted(maps.Keys(items)) {
		switch {
		case key <= after:
		case len(page.Items) == limit:
			page.NextCursor = encodeCursor(list, last)
			return page, nil
		default:
			page.Items, last = append(page.Items, items[key]), key
		}
	}
	return page, nil
}

func encodeCursor(list byte, key string) string {
	return base64.RawURLEncoding.EncodeToString(append([]byte{list}, key...))
}

func numberCursor(list byte, n uint64) string {
	return encodeCursor(list, strconv.FormatUint(n, 10))
}

// decodeCursor gives the key; an empty cursor gives an empty key.
func decodeCursor(list byte, cursor string) (string, error) {
	if cursor == "" {
		return "", nil
	}
	raw, err := base64.RawURLEncoding.DecodeString(cursor)
	if err != nil || len(raw) < 2 || raw[0] != list || !utf8.Valid(raw) {
		return "", badCursor(cursor)
	}
	return string(raw[1:]), nil
}

// decodeNumber gives the number in a cursor, 0 for an empty one.
func decodeNumber(list byte, cursor string, bits int) (uint64, error) {
	key, err := decodeCursor(list, cursor)
	if err != nil || key == "" {
		return 0, err
	}
	n, err := strconv.ParseUint(key, 10, bits)
	if err != nil || n == 0 || strconv.FormatUint(n, 10) != key {
		return 0, badCursor(cursor)
	}
	return n, nil
}

func badCursor(cursor string) error {
	return saltpeter.Errorf(saltpeter.CodeInvalid, "cursor %q does not belong to this list", cursor).
		WithHint("pass next_cursor from the previous page unchanged, or leave it out")
}
