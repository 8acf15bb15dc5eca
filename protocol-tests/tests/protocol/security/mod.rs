//! TLS, key stores, and requests for security features.

mod every_port_reports_failed_logins;
mod issuers_have_their_habits;
mod listeners_change_at_run_time;
mod logins_are_required;

#[cfg(feature = "later-tiers")]
mod second {
    mod acl_tools_match_kafka;
    mod acls_are_enforced;
    mod an_openid_provider_issues_tokens;
    mod clients_keep_to_their_quotas;
    mod clients_log_in;
    mod clients_use_tls;
    mod key_stores_are_used_and_renewed;
    mod nodes_log_in_at_each_other;
    mod quota_tools_match_kafka;
    mod scram_users_and_tokens_match_kafka;
    mod security_requests_fail_without_security;
    mod tls_connections_are_robust;
    mod voters_refuse_strangers;
}
