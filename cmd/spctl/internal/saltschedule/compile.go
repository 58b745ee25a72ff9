package saltschedule

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// This file finds the structural errors for which Salt's state compiler refuses a whole file, so that none of its
// states run. The reference is verify_high and BaseHighState.render_state in salt/state.py.
//
// These are the parts of a state file:
//
//	highstate:            # an ID, with at most one state per module
//	  schedule.present:   # a state, as module.function
//	    - hours: 1        # an argument
//	    - require:        # a requisite, which is a dependency on other states
//	      - pkg: salt     # another state, as module: ID

// checkedRequisites are the requisites (dependencies between states) that every Salt version checks for syntax errors.
var checkedRequisites = []string{"require", "watch", "prereq", "onchanges"}

// checkedRequisites3008 are the additional requisites (dependencies between states) that Salt 3008 checks for syntax
// errors.
var checkedRequisites3008 = []string{
	"require_any", "watch_any", "onchanges_any", "onfail", "onfail_any", "onfail_all", "onfail_stop", "prerequired",
	"listen",
}

// since3008Suffix is appended to the message for an error that is new in Salt 3008.
const since3008Suffix = " (an error since Salt 3008)"

// stateReference identifies a Salt state by its module and ID, as a requisite such as "require" does.
type stateReference struct{ module, id string }

// stateFileValidator checks the states of one file.
type stateFileValidator struct {
	requisites map[stateReference][]stateReference // the dependencies of each state checked so far
}

// checkStateFile returns the first error that keeps Salt from compiling a state file.
func checkStateFile(file *orderedMap) error {
	c := stateFileValidator{requisites: make(map[stateReference][]stateReference)}
	for _, key := range file.keys {
		id, isText := key.(string)
		if !isText {
			return fmt.Errorf("the ID %s needs quotes", formatValue(key))
		}
		if err := c.checkTopLevelKey(id, file.values[key]); err != nil {
			return fmt.Errorf("%s: %w", id, err)
		}
	}
	return nil
}

// checkTopLevelKey returns an error if Salt can't compile v, the value of a top-level key in a state file. The key is
// either a section such as "include", or the ID of some states.
func (c *stateFileValidator) checkTopLevelKey(key string, v any) error {
	switch key {
	case "include", "exclude":
		if !isList(v) {
			return errors.New("is not a list")
		}
		return nil
	case "extend":
		return checkExtendSection(v)
	}

	// A state without arguments can be written as "ID: module.function".
	if short, _ := v.(string); strings.Contains(short, ".") {
		return c.checkState(key, short, []any{})
	}
	declarations, ok := v.(*orderedMap)
	if !ok {
		return errors.New("is not a mapping of states")
	}
	if strings.HasPrefix(key, "__") { // Salt skips such keys
		return nil
	}
	return c.checkDeclarations(key, declarations)
}

func checkExtendSection(v any) error {
	extended, ok := asMap(v)
	if !ok {
		return errors.New("is not a mapping")
	}
	for _, id := range sortedKeys(extended) {
		if _, ok := asMap(extended[id]); !ok {
			return fmt.Errorf("%s is not a mapping of states", id)
		}
	}
	return nil
}

// checkDeclarations returns an error if Salt can't compile the states that a state file declares under one ID.
func (c *stateFileValidator) checkDeclarations(id string, declarations *orderedMap) error {
	var modules []string
	for _, key := range declarations.keys {
		name, isText := key.(string)
		module, _, _ := strings.Cut(name, ".")
		switch {
		case !isText:
			return fmt.Errorf("%s is not the name of a state", formatValue(key))
		case strings.HasPrefix(name, "__"):
			continue
		case slices.Contains(modules, module):
			return fmt.Errorf("has several %s states", module)
		}
		modules = append(modules, module)
		if err := c.checkState(id, name, declarations.values[key]); err != nil {
			return err
		}
	}
	return nil
}

// checkState returns an error if Salt can't compile one state. name is the state's key, such as "schedule.present",
// and v is its argument list.
func (c *stateFileValidator) checkState(id, name string, v any) error {
	if v == nil {
		return fmt.Errorf("%s has a colon but no arguments", name)
	}
	items, ok := v.([]any)
	if !ok {
		return fmt.Errorf("the arguments of %s are not a list: start each with a dash", name)
	}

	// The function is either part of the name, or a plain string in the argument list.
	module, function, hasFunction := strings.Cut(name, ".")
	var functions []string
	if hasFunction {
		functions = append(functions, function)
	}
	for _, item := range items {
		switch item := item.(type) {
		case string:
			functions = append(functions, item)
		case *orderedMap:
			if err := c.checkArgument(stateReference{module, id}, item); err != nil {
				return err
			}
		}
	}
	return checkStateFunctions(module, functions)
}

// checkStateFunctions returns an error unless a Salt state has exactly one function name.
func checkStateFunctions(module string, functions []string) error {
	switch {
	case len(functions) == 0 && (module == "require" || module == "watch"):
		return errors.New(module + " is not inside a state" + since3008Suffix)
	case len(functions) == 0:
		return fmt.Errorf("%s has no function", module)
	}

	// Salt reads any plain string in a state as a function name, even a mistyped argument such as "- password abc".
	last := strings.TrimSpace(functions[len(functions)-1])
	firstWord, _, hasSpace := strings.Cut(last, " ")
	if len(functions) == 1 && !hasSpace {
		return nil
	}

	// The text after a space, "=" or ":" could be a secret, so the error omits it.
	safePart, _, _ := strings.Cut(strings.ReplaceAll(firstWord, "=", ":"), ":")
	return fmt.Errorf("%.40q is taken for a function of %s: write an argument as - name: value", safePart, module)
}

// checkArgument returns an error if Salt can't compile one item of a state's argument list. Like Salt, it looks only at
// the item's first key.
func (c *stateFileValidator) checkArgument(state stateReference, argument *orderedMap) error {
	if len(argument.keys) == 0 {
		return errors.New("has an empty argument")
	}
	key, _ := argument.keys[0].(string)
	switch {
	case key == "names" && !isList(argument.values[key]):
		return errors.New("names is not a list")
	case slices.Contains(checkedRequisites, key):
		return c.checkRequisites(state, key, argument)
	case slices.Contains(checkedRequisites3008, key):
		if err := c.checkRequisites(state, key, argument); err != nil {
			return fmt.Errorf("%w%s", err, since3008Suffix)
		}
	}
	return nil
}

// checkRequisites returns an error if Salt can't compile a requisite of the given state. key is the requisite's name,
// such as "require", and argument is the mapping that contains it.
func (c *stateFileValidator) checkRequisites(state stateReference, key string, argument *orderedMap) error {
	items, ok := argument.values[key].([]any)
	if !ok {
		return fmt.Errorf("%s is not a list", key)
	}
	if len(argument.keys) > 1 {
		return fmt.Errorf("%v needs its own dash after %s", argument.keys[1], key)
	}
	for _, item := range items {
		other, err := parseRequisite(item)
		if err != nil {
			return fmt.Errorf("an item of %s %w", key, err)
		}

		// Reject two states that depend on each other. Only the requisites in checkedRequisites are checked for that.
		if !slices.Contains(checkedRequisites, key) {
			continue
		}
		c.requisites[state] = append(c.requisites[state], other)
		if slices.Contains(c.requisites[other], state) {
			return fmt.Errorf("its %s of %s is recursive", key, other.id)
		}
	}
	return nil
}

// parseRequisite parses one item of a requisite list such as "require". The item names another state, as "module: ID"
// or just "ID".
func parseRequisite(v any) (ref stateReference, err error) {
	if id, ok := v.(string); ok {
		return stateReference{module: "id", id: id}, nil // Salt reads a bare ID as "id: ID"
	}
	requisite, _ := asTextKeyedMap(v)
	if len(requisite) == 0 {
		return ref, errors.New("is not module: ID")
	}
	for _, module := range sortedKeys(requisite) {
		id := requisite[module]
		if _, isMapping := asMap(id); isMapping || isList(id) {
			return ref, errors.New("has a list or mapping instead of an ID")
		}
		if strings.Contains(module, ".") {
			return ref, fmt.Errorf("has %s instead of only the module", module)
		}
		ref = stateReference{module, fmt.Sprint(id)}
	}
	if len(requisite) > 1 {
		return ref, errors.New("names several states" + since3008Suffix)
	}
	return ref, nil
}
