package server

import (
	"crypto/sha256"
	"strconv"
	"sync"
)

// maxJSONCacheBytes limits the JSON in one jsonCache. When the limit is exceeded, the whole cache is cleared.
const maxJSONCacheBytes = 16 << 20

// encodedItem is a list item encoded as JSON. A page's ETag is computed from the checksums of its items.
type encodedItem struct {
	json []byte
	sum  [sha256.Size]byte
}

// jsonCache caches the JSON of list items by name, because encoding them costs more than the rest of a response.
type jsonCache[Name, Key comparable] struct {
	mu      sync.Mutex // guards what follows
	entries map[Name]cacheEntry[Key]
	bytes   int
}

// cacheEntry is an encoded item, together with the key that the item was built from. The entry is valid during [from,
// until), in Unix seconds.
type cacheEntry[Key comparable] struct {
	key         Key
	from, until int64
	item        *encodedItem
}

// get returns the named item as JSON. It uses the cached entry if that has the same key and has not expired. Otherwise
// it calls build, which returns the item and its expiry time.
func (c *jsonCache[Name, Key]) get(
	name Name, key Key, now int64, build func() (item any, until int64),
) (*encodedItem, error) {
	c.mu.Lock()
	entry, found := c.entries[name]
	c.mu.Unlock()
	if found && entry.key == key && entry.from <= now && now < entry.until {
		return entry.item, nil
	}
	item, until := build()
	body, err := encodeJSON(item)
	if err != nil {
		return nil, err
	}
	body = body[:len(body)-1] // drop the trailing line feed
	encoded := &encodedItem{json: body, sum: sha256.Sum256(body)}
	c.put(name, cacheEntry[Key]{key: key, from: now, until: until, item: encoded})
	return encoded, nil
}

func (c *jsonCache[Name, Key]) put(name Name, entry cacheEntry[Key]) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if old, found := c.entries[name]; found {
		c.bytes -= len(old.item.json)
	}
	if c.entries == nil || c.bytes+len(entry.item.json) > maxJSONCacheBytes {
		c.entries = map[Name]cacheEntry[Key]{}
		c.bytes = 0
	}
	c.entries[name] = entry
	c.bytes += len(entry.item.json)
}

// encodedPage is a page of items that are already encoded as JSON.
type encodedPage struct {
	items      []*encodedItem
	nextCursor string
	index      uint64
}

// encodeWithETag returns the page as JSON, in the same format as api.Page, and its ETag. The ETag is computed from the
// checksums of the items.
func (p encodedPage) encodeWithETag() (body []byte, tag string, err error) { //nolint:unparam // one interface with Page
	size := 64 + len(p.nextCursor)
	for _, item := range p.items {
		size += len(item.json) + 1
	}
	body = append(make([]byte, 0, size), `{"items":[`...)
	sums := make([]byte, 0, len(p.items)*sha256.Size+len(p.nextCursor))
	for i, item := range p.items {
		if i > 0 {
			body = append(body, ',')
		}
		body = append(body, item.json...)
		sums = append(sums, item.sum[:]...)
	}
	body = append(append(body, `],"next_cursor":"`...), p.nextCursor...) // cursors need no JSON escaping
	body = strconv.AppendUint(append(body, `","index":`...), p.index, 10)
	return append(body, "}\n"...), computeETag(append(sums, p.nextCursor...)), nil
}
