package server

import (
	"crypto/sha256"
	"sync"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/text/plain"
)

// maxJSONCacheBytes limits the JSON in one jsonCache. When the limit is exceeded, the whole cache is cleared.
const maxJSONCacheBytes = 16 << 20

// preencodedListItem is a list item that is already encoded as JSON. It includes a checksum of the JSON, which is used
// to compute the ETag of the page that contains the item.
type preencodedListItem struct {
	json []byte
	sum  [sha256.Size]byte
}

// jsonCache caches the JSON of list items, because encoding them is the most expensive part of a response. The type
// parameter Name identifies an item, such as a job. The type parameter Key identifies a version of that item.
type jsonCache[Name, Key comparable] struct {
	mu      sync.Mutex // guards what follows
	entries map[Name]jsonCacheEntry[Key]
	bytes   int // total size of the cached JSON
}

// jsonCacheEntry is the cached JSON of one list item.
type jsonCacheEntry[Key comparable] struct {
	key         Key   // version of the data that the JSON was built from
	from, until int64 // the entry is valid in [from, until), in Unix seconds
	item        *preencodedListItem
}

// get returns the JSON of the named item. The key argument identifies the version of the item. If that version is not
// cached or has expired, get calls the build function and caches the result.
//
// The build function returns the item and its expiration time. Times are in Unix seconds.
func (c *jsonCache[Name, Key]) get(
	name Name, key Key, now int64, build func() (item any, until int64),
) (*preencodedListItem, error) {
	c.mu.Lock()
	entry, found := c.entries[name]
	c.mu.Unlock()
	if found && entry.key == key && entry.from <= now && now < entry.until {
		return entry.item, nil
	}

	item, until := build()
	body, err := plain.JSON(item)
	if err != nil {
		return nil, err
	}
	encoded := &preencodedListItem{json: body, sum: sha256.Sum256(body)}
	c.put(name, jsonCacheEntry[Key]{key: key, from: now, until: until, item: encoded})
	return encoded, nil
}

func (c *jsonCache[Name, Key]) put(name Name, entry jsonCacheEntry[Key]) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if old, found := c.entries[name]; found {
		c.bytes -= len(old.item.json)
	}
	if c.entries == nil || c.bytes+len(entry.item.json) > maxJSONCacheBytes {
		c.entries = map[Name]jsonCacheEntry[Key]{}
		c.bytes = 0
	}
	c.entries[name] = entry
	c.bytes += len(entry.item.json)
}

// preencodedListPage is a page of items that are already encoded as JSON.
type preencodedListPage struct {
	items      []*preencodedListItem
	nextCursor string
	index      uint64
	notes      *api.FilterNotes
}

// encodeWithETag returns the page as JSON, in the same format as api.Page, and its ETag. The ETag is computed from the
// checksums of the items.
func (p preencodedListPage) encodeWithETag() (body []byte, tag string, err error) {
	const envelopeSize = 64 // estimate for the JSON around the items
	size := envelopeSize + len(p.nextCursor)
	for _, item := range p.items {
		size += len(item.json) + 1
	}
	body = make([]byte, 0, size)
	tagInput := make([]byte, 0, len(p.items)*sha256.Size+len(p.nextCursor))

	body = append(body, `{"items":[`...)
	for i, item := range p.items {
		if i > 0 {
			body = append(body, ',')
		}
		body = append(body, item.json...)
		tagInput = append(tagInput, item.sum[:]...)
	}
	body = append(body, `],"next_cursor":"`...)
	body = append(body, p.nextCursor...) // cursors need no JSON escaping
	body = append(body, '"')
	tagInput = append(tagInput, p.nextCursor...)

	body, err = appendPageJSONTrailer(body, p.index, p.notes)
	return body, computeETag(tagInput), err
}
