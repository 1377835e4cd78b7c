package fact

// KindServiceCIDRs queries the API server for the default ServiceCIDR object. Query.Name is unused.
const KindServiceCIDRs Kind = "servicecidrs"

// ServiceCIDRs returns the ranges of the default ServiceCIDR object, the primary IP family
// first. It returns none if the object does not exist.
func (s Set) ServiceCIDRs() ([]string, error) {
	return get[[]string](s.answers, KindServiceCIDRs, "")
}
