package main

import "testing"

// Each history is small enough to be judged by eye; `want` names the fault that has to be found.
func TestJudge(t *testing.T) {
	set := func(key, val string, start, end int64, out string) op {
		return op{Do: "set", Key: key, Val: val, Start: start, End: end, Out: out}
	}
	cas := func(key, was, val string, start, end int64, out string) op {
		return op{Do: "cas", Key: key, Was: was, Val: val, Start: start, End: end, Out: out}
	}
	get := func(key, val string, start, end int64) op {
		return op{Do: "get", Mode: "consistent", Key: key, Val: val, Start: start, End: end, Out: done}
	}
	for name, c := range map[string]struct {
		history []op
		final   map[string]string
		want    string
	}{
		"kept":                          {[]op{set("pulse/1", "a", 1, 2, done)}, map[string]string{"pulse/1": "a"}, ""},
		"lost":                          {[]op{set("pulse/1", "a", 1, 2, done)}, nil, "lost"},
		"refused, yet there":            {[]op{set("pulse/1", "a", 1, 2, refused)}, map[string]string{"pulse/1": "a"}, "revived"},
		"unknown may be there":          {[]op{set("pulse/1", "a", 1, 2, maybe)}, map[string]string{"pulse/1": "a"}, ""},
		"unknown may not be there":      {[]op{set("reg/1", "a", 1, 2, maybe), get("reg/1", "", 3, 4)}, nil, ""},
		"unknown may come late":         {[]op{set("reg/1", "a", 1, 2, maybe), get("reg/1", "", 3, 4)}, map[string]string{"reg/1": "a"}, ""},
		"unknown may not come and go":   {[]op{set("reg/1", "a", 1, 2, maybe), get("reg/1", "a", 3, 4), get("reg/1", "", 5, 6)}, nil, "order"},
		"old value read":                {[]op{set("reg/1", "a", 1, 2, done), set("reg/1", "b", 3, 4, done), get("reg/1", "a", 5, 6)}, map[string]string{"reg/1": "b"}, "order"},
		"old value read meanwhile":      {[]op{set("reg/1", "a", 1, 2, done), set("reg/1", "b", 3, 6, done), get("reg/1", "a", 4, 5)}, map[string]string{"reg/1": "b"}, ""},
		"both swaps won":                {[]op{cas("reg/1", "", "a", 1, 4, done), cas("reg/1", "", "b", 2, 3, done)}, map[string]string{"reg/1": "b"}, "order"},
		"CAS failed without cause":      {[]op{cas("reg/1", "", "a", 1, 2, no)}, nil, "order"},
		"counter went back":             {[]op{cas("count/1", "", "1:a", 1, 2, done), get("count/1", "", 3, 4)}, map[string]string{"count/1": "1:a"}, "backwards"},
		"counter read early":            {[]op{get("count/1", "1:a", 1, 2), cas("count/1", "", "1:a", 3, 4, done)}, map[string]string{"count/1": "1:a"}, "invented"},
		"counter CAS failed":            {[]op{cas("count/1", "", "1:a", 1, 2, no)}, nil, "misjudged"},
		"counter CAS failed with cause": {[]op{cas("count/1", "", "1:a", 1, 2, maybe), cas("count/1", "", "1:b", 3, 4, no)}, map[string]string{"count/1": "1:a"}, ""},
		"value overwritten":             {[]op{set("pulse/1", "a", 1, 2, done)}, map[string]string{"pulse/1": "b"}, "lost"},
		"counter lost":                  {[]op{cas("count/1", "", "1:a", 1, 2, done)}, nil, "lost"},
	} {
		t.Run(name, func(t *testing.T) {
			v := judge(c.history, c.final)
			found := map[string][]string{"lost": v.Lost, "revived": v.Revived, "backwards": v.Backwards, "invented": v.Invented, "misjudged": v.Misjudged, "order": v.Unordered}
			for fault, list := range found {
				if (len(list) > 0) != (fault == c.want) {
					t.Errorf("%s: %v", fault, list)
				}
			}
		})
	}
}
