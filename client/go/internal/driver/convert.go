package main

import (
	"errors"
	"iter"
	"slices"

	dtkv "dtkv.dev/dtkv.git/client/go"
)

func describe(err error) object {
	name := "DRIVER"
	if e, ok := errors.AsType[*dtkv.Error](err); ok {
		name = string(e.Code)
	}
	return object{"kind": "ERROR", "name": name, "unknown": errors.Is(err, dtkv.ErrOutcomeUnknown), "message": err.Error()}
}

func node(n *dtkv.Node) object {
	if n == nil {
		return nil
	}
	return object{"key": n.Key, "value": text(n.Value), "dir": n.Dir, "temp": n.Temp, "update_index": n.UpdateIndex}
}

func event(e dtkv.Event) object {
	nodes := each(e.Nodes, func(n dtkv.Node) object { return node(&n) })
	return object{
		"kind": e.Kind, "key": e.Key, "value": text(e.Value), "index": e.Index, "prev_index": e.PrevIndex, "nodes": nodes,
		"cursor": e.Cursor,
	}
}

func change(c dtkv.Change) object {
	return object{
		"key": c.Key, "index": c.Index, "time_ms": c.Time.UnixMilli(), "identity": c.Author.Identity, "reason": c.Reason,
		"before": text(c.Before.Value), "after": text(c.After.Value),
	}
}

func collect[T any](items iter.Seq2[T, error], convert func(T) object) ([]object, error) {
	all := []object{}
	for item, err := range items {
		if err != nil {
			return nil, err
		}
		all = append(all, convert(item))
	}
	return all, nil
}

func leader(l dtkv.Leader) object { return object{"value": text(l.Value)} }

func codes(results []dtkv.ItemResult, err error) (object, error) {
	list := each(results, func(r dtkv.ItemResult) dtkv.Code { return r.Code })
	if slices.Contains(list, "") {
		return nil, err
	}
	if err != nil {
		return object{"codes": list, "failed": describe(err)}, nil
	}
	return object{"codes": list, "failed": nil}, nil
}

func condition(r request) dtkv.Condition {
	if r.UpdateIndex != nil {
		return dtkv.UpdateIndex(r.Key, dtkv.Equal, *r.UpdateIndex)
	}
	return dtkv.Value(r.Key, dtkv.Equal, []byte(r.Value))
}

func op(r request) dtkv.Op {
	switch r.Op {
	case "put":
		return dtkv.OpPut(r.Key, []byte(r.Value))
	case "remove":
		return dtkv.OpRemove(r.Key)
	}
	return dtkv.OpGet(r.Key)
}

func text(value []byte) *string {
	if value == nil {
		return nil
	}
	return new(string(value))
}

func raw(value *string) []byte {
	if value == nil {
		return nil
	}
	return []byte(*value)
}

func each[A, B any](list []A, convert func(A) B) []B {
	converted := make([]B, len(list))
	for i, item := range list {
		converted[i] = convert(item)
	}
	return converted
}
