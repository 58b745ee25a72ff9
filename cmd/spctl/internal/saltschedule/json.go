package saltschedule

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

// parseJSON parses text as a sequence of JSON values. If a value is invalid, it returns an error together with the
// values before it.
func parseJSON(text []byte) (documents []any, err error) {
	decoder := json.NewDecoder(bytes.NewReader(text))
	for {
		var raw json.RawMessage // Decode checks the syntax and limits the nesting
		err := decoder.Decode(&raw)
		if errors.Is(err, io.EOF) {
			return documents, nil
		}
		if err != nil {
			return documents, fmt.Errorf("JSON document %d: %w", len(documents)+1, err)
		}

		// Read the value again token by token, to keep the order of its keys.
		tokens := json.NewDecoder(bytes.NewReader(raw))
		tokens.UseNumber()
		documents = append(documents, readJSONValue(tokens))
	}
}

// readJSONValue reads the next value, keeping the order of keys. The input must be valid JSON.
func readJSONValue(tokens *json.Decoder) any {
	token, _ := tokens.Token()
	switch token {
	case json.Delim('['):
		list := []any{}
		for tokens.More() {
			list = append(list, readJSONValue(tokens))
		}
		_, _ = tokens.Token() // the closing bracket
		return list
	case json.Delim('{'):
		m := newOrderedMap()
		for tokens.More() {
			key := readJSONValue(tokens)
			m.set(key, readJSONValue(tokens))
		}
		_, _ = tokens.Token() // the closing brace
		return m
	}
	if number, ok := token.(json.Number); ok {
		return resolveJSONNumber(number)
	}
	return token
}
