package saltschedule

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// With aliases, a short YAML text can expand without bound. These limits prevent that.
const (
	// maxYAMLValues is the most values that one YAML text can expand to.
	maxYAMLValues = 5_000_000
	// maxYAMLDepth is how deeply YAML values can be nested.
	maxYAMLDepth = 100
)

// parseDocuments parses text as a sequence of JSON values. If that fails, it parses text as YAML documents. Each value
// in the result is nil or a bool, int64, float64, string, unsupportedValue, []any or *orderedMap.
func parseDocuments(text []byte) (documents []any, isJSON bool, err error) {
	documents, jsonErr := parseJSON(text)
	if jsonErr == nil {
		return documents, true, nil
	}

	// If text is invalid as YAML too, but begins with valid JSON, the JSON error is the more helpful one.
	startsAsJSON := len(documents) > 0
	documents, err = parseYAML(text)
	if err != nil && startsAsJSON {
		err = jsonErr
	}
	return documents, false, err
}

// explainSyntaxError adds a likely cause to a YAML syntax error. It searches text for mistakes that are easy to
// overlook, such as indenting with a tab.
func explainSyntaxError(err error, text []byte) error {
	for i, line := range strings.Split(string(text), "\n") {
		switch {
		case strings.HasPrefix(strings.TrimLeft(line, " "), "\t"):
			return fmt.Errorf("%w (line %d is indented with a tab)", err, i+1)
		case strings.Contains(line, "\u00a0"):
			return fmt.Errorf("%w (line %d has a no-break space)", err, i+1)
		case strings.HasPrefix(line, "```"):
			return fmt.Errorf("%w (line %d is a Markdown fence)", err, i+1)
		}
	}
	return err
}

// parseYAML returns the documents in text, with the types that Salt's YAML loader gives them.
func parseYAML(text []byte) (documents []any, err error) {
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	var r yamlResolver
	for {
		var node yaml.Node
		err := decoder.Decode(&node)
		if errors.Is(err, io.EOF) {
			return documents, nil
		}
		if err != nil {
			return nil, explainSyntaxError(err, text)
		}
		document, err := r.resolve(node.Content[0], 0)
		if err != nil {
			return nil, err
		}
		documents = append(documents, document)
	}
}

// yamlResolver converts YAML nodes to values.
type yamlResolver struct {
	valueCount int // the number of values converted so far
}

func (r *yamlResolver) resolve(node *yaml.Node, depth int) (any, error) {
	r.valueCount++
	if r.valueCount > maxYAMLValues || depth > maxYAMLDepth {
		return nil, fmt.Errorf("line %d: too many or too deeply nested values", node.Line)
	}
	switch node.Kind {
	case yaml.AliasNode:
		return r.resolve(node.Alias, depth+1)
	case yaml.MappingNode:
		return r.resolveMapping(node, depth)
	case yaml.SequenceNode:
		return r.resolveSequence(node, depth)
	default:
		return resolveScalar(node), nil
	}
}

func (r *yamlResolver) resolveSequence(node *yaml.Node, depth int) (any, error) {
	list := make([]any, 0, len(node.Content))
	for _, child := range node.Content {
		item, err := r.resolve(child, depth+1)
		if err != nil {
			return nil, err
		}
		list = append(list, item)
	}
	return list, nil
}

func (r *yamlResolver) resolveMapping(node *yaml.Node, depth int) (any, error) {
	m := newOrderedMap()
	var merges []any
	for pair := range slices.Chunk(node.Content, 2) {
		keyNode, valueNode := pair[0], pair[1]
		value, err := r.resolve(valueNode, depth+1)
		if err != nil {
			return nil, err
		}
		if keyNode.Kind != yaml.ScalarNode {
			return nil, fmt.Errorf("line %d: a key must be a scalar", keyNode.Line)
		}
		if keyNode.Tag == "!!merge" {
			merges = append(merges, asList(value)...)
			continue
		}
		key := resolveScalar(keyNode)
		if m.has(key) {
			return nil, fmt.Errorf("line %d: duplicate key %q", keyNode.Line, keyNode.Value)
		}
		m.set(key, value)
	}

	// A merge key (<<) supplies defaults, so apply it after the mapping's own keys.
	for _, merge := range merges {
		defaults, ok := merge.(*orderedMap)
		if !ok {
			return nil, fmt.Errorf("line %d: << needs a mapping", node.Line)
		}
		m.addDefaults(defaults)
	}
	return m, nil
}
