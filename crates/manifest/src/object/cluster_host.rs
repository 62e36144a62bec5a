//! Takes apart the DNS names of Services and pods, such as `redis-0.redis.shop.svc.cluster.local`.

/// A host name without the suffix of the cluster.
pub struct ClusterHost<'h> {
    /// For a name in the cluster, `SERVICE` or `POD.SERVICE`, perhaps followed by the namespace.
    pub labels: Vec<&'h str>,
    /// Whether `.svc` or `.svc.DOMAIN` follows. The last label is then the namespace.
    pub has_suffix: bool,
}

impl<'h> ClusterHost<'h> {
    pub fn new(host: &'h str) -> Self {
        let mut labels: Vec<&str> = host.trim_end_matches('.').split('.').collect();
        let suffix = labels.iter().skip(1).position(|label| *label == "svc");
        labels.truncate(suffix.map_or(usize::MAX, |position| position + 1));
        Self { labels, has_suffix: suffix.is_some() }
    }
}

#[cfg(test)]
mod tests {
    #[rstest::rstest]
    #[case("redis-0.redis.shop.svc.other.domain.", "redis-0 redis shop", true)]
    #[case("svc.shop.svc", "svc shop", true)]
    #[case("redis.example.com.", "redis example com", false)]
    fn the_suffix_is_cut_off(#[case] host: &str, #[case] labels: &str, #[case] has_suffix: bool) {
        let host = super::ClusterHost::new(host);
        assert_eq!((host.labels.join(" ").as_str(), host.has_suffix), (labels, has_suffix));
    }
}
