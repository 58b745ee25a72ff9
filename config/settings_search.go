package config

import (
	"errors"
	"fmt"
	"net/url"
	"strings"
)

// readSearchSettings reads the settings for exporting to Elasticsearch and OpenSearch.
func (r settingsReader) readSearchSettings() {
	s := r.settings
	s.Elasticsearch = r.readSearchURLs("elasticsearch")
	s.Opensearch = r.readSearchURLs("opensearch")
	s.ElasticsearchIndex = r.readIndexName("elasticsearch_index", s.ElasticsearchIndex)
	s.OpensearchIndex = r.readIndexName("opensearch_index", s.OpensearchIndex)
	s.ElasticsearchAccess = r.readSearchCredentials("elasticsearch_access", s.Elasticsearch)
	s.OpensearchAccess = r.readSearchCredentials("opensearch_access", s.Opensearch)
}

// readSearchURLs returns the server URLs under key, joined by commas. The value may be a list, a single string, or
// false for no servers.
func (r settingsReader) readSearchURLs(key string) string {
	f, ok := r.lookUpKey(key)
	switch {
	case !ok || f.val.isFalse(): // false means no servers, as in the Python Saltpeter
		return ""
	case f.val.kind == kindMap:
		r.reportError(f, "for example, https://es.example:9200",
			"is a mapping, expected an address or a list of addresses")
		return ""
	}

	var out []string
	for _, v := range f.val.asList() {
		err := checkSearchURLs(v.text)
		if v.isListOrMap() { // each item must be a plain string
			err = errInvalidSearchURL
		}
		if err != nil {
			r.errorf(v.pos().redacted(), r.keyPath(key), "for example, https://es.example:9200", "%v", err)
			return ""
		}
		if v.text != "" {
			out = append(out, v.text)
		}
	}
	return strings.Join(out, ",")
}

// errInvalidSearchURL is the error for a malformed Elasticsearch or OpenSearch address. Its message omits the address,
// which may contain a password.
var errInvalidSearchURL = errors.New("not the address of a search server")

// checkSearchURLs validates a comma-separated list of search servers. Each must be an HTTP or HTTPS URL, or a plain
// host:port.
func checkSearchURLs(text string) error {
	for server := range strings.SplitSeq(text, ",") {
		if err := checkSearchURL(strings.TrimSpace(server)); err != nil {
			return err
		}
	}
	return nil
}

func checkSearchURL(text string) error {
	if text == "" {
		return nil
	}
	full := text
	if !strings.Contains(text, "://") {
		full = "http://" + text // the Python Saltpeter accepted a plain host:port
	}
	u, err := url.Parse(full)
	if err != nil || !isHTTPURL(u) {
		return errInvalidSearchURL
	}
	return nil
}

// readIndexName returns the name of a search index. If the name is invalid, it warns and returns fallback.
func (r settingsReader) readIndexName(key, fallback string) string {
	text := r.readString(key, fallback)
	if err := checkIndexName(text); err != nil {
		f, _ := r.lookUpKey(key)
		r.warnIgnored(f, "write lower-case letters, digits, - and _", "%v: %s is used instead", err, fallback)
		return fallback
	}
	return text
}

// checkIndexName rejects index names that search servers don't accept.
func checkIndexName(name string) error {
	const maxLength = 200
	hasValidLength := name != "" && len(name) <= maxLength
	hasValidChars := name == strings.ToLower(name) && !strings.ContainsAny(name, `\/*?"<>| ,#:`)
	hasValidStart := name != "" && !strings.ContainsAny(name[:1], "-_+.")
	if !hasValidLength || !hasValidChars || !hasValidStart {
		return fmt.Errorf("%q is not a valid index name", name)
	}
	return nil
}
