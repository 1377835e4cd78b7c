package fact

import (
	"cmp"
	"slices"
)

// Merge returns the union of the queries, sorted by kind and name. Queries with the same key are
// combined into one that satisfies them all.
func Merge(lists ...[]Query) []Query {
	all := slices.Concat(lists...)
	slices.SortStableFunc(all, func(a, b Query) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name))
	})
	merged := all[:0]
	for _, q := range all {
		if last := len(merged) - 1; last >= 0 && merged[last].Key() == q.Key() {
			merged[last] = merged[last].merge(q)
		} else {
			merged = append(merged, q)
		}
	}
	return merged
}

// merge combines two queries with the same key.
func (q Query) merge(next Query) Query {
	if next.Block != q.Block { // one query needs the whole file, so drop the digests that would let the host omit the content
		next.Block, next.WantSHA256, q.WantSHA256 = false, "", ""
	}
	next.Content = next.Content || q.Content
	next.Trusted = next.Trusted && q.Trusted
	next.Pods = next.Pods || q.Pods
	if next.WantSHA256 == "" {
		next.WantSHA256 = q.WantSHA256
	}
	return next
}
