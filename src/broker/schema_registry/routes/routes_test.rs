//! Stories of requests. Each ends with a compaction and a reload, which must change nothing.

use std::collections::HashMap;

use super::{Environment, Permissions, Request, execute, topic_of};
use crate::subjects::record::Record;
use crate::subjects::state::State;
use barnabas_schemas::json::Json;
use barnabas_security::acl::Operation;
use barnabas_security::authorizer::Denial;

#[derive(Default)]
pub(super) struct Story {
    state: State,
    pub(super) log: Vec<Record>,
    /// The only topic on which the caller has permissions.
    only_topic: Option<&'static str>,
}

impl Permissions for Story {
    fn on_topic(&self, _: Operation, topic: &str) -> Result<(), Denial> {
        let is_allowed = self.only_topic.is_none_or(|it| it == topic);
        is_allowed.then_some(()).ok_or(Denial::NotAllowed)
    }

    fn on_subject(&self, operation: Operation, subject: &str) -> Result<(), Denial> {
        self.on_topic(operation, topic_of(subject).unwrap_or_default())
    }

    fn has_topic(&self, topic: &str) -> bool {
        self.only_topic == Some(topic)
    }
}

impl Story {
    /// Returns the body, or the error code. Apostrophes stand for quotes.
    pub(super) fn call(&mut self, line: &str) -> String {
        let mut parts = line.splitn(3, ' ').map(|it| it.replace('\'', "\""));
        let mut next = || parts.next().unwrap_or_default();
        let request = Request {
            method: next(),
            target: next(),
            body: next().into(),
        };
        let environment = Environment {
            state: &self.state,
            lost_ids_max: 0,
            default_level: Default::default(),
            permissions: self,
            cluster_id: "",
        };
        match execute(environment, &request) {
            Ok(done) => {
                done.records
                    .iter()
                    .for_each(|it| self.state.apply(it).unwrap());
                self.log.extend(done.records);
                done.body.replace('"', "'")
            }
            Err(error) => error.code.to_string(),
        }
    }

    /// Each line has a request, and after `=>` its response, or after `~>` a part of it.
    #[track_caller]
    fn plays(&mut self, script: &str) {
        for line in script.lines().map(str::trim).filter(|it| !it.is_empty()) {
            let line = with_schemas(line);
            let (request, expected) = line
                .split_once(" => ")
                .or_else(|| line.split_once(" ~> "))
                .unwrap();
            let response = self.call(request);
            let fits =
                response == expected || (line.contains(" ~> ") && response.contains(expected));
            assert!(fits, "{line}\ngot {response}");
        }
        self.reloads();
    }

    /// Compacts the log and loads it again, which must change nothing.
    #[track_caller]
    pub(super) fn reloads(&mut self) {
        let view = |it: &mut Self| {
            let paths = ["/schemas?deleted=true", "/config", "/mode"];
            (
                paths.map(|path| it.call(&format!("GET {path}"))),
                it.state.highest_id,
            )
        };
        let before = view(self);
        let last: HashMap<_, _> = self
            .log
            .iter()
            .zip(0..)
            .map(|(it, at)| (it.key.clone(), at))
            .collect();
        let kept = self
            .log
            .iter()
            .zip(0..)
            .filter(|(it, at)| last[&it.key] == *at && it.value.is_some());
        self.log = kept.map(|it| it.0.clone()).collect();
        self.state = State::default();
        self.log.iter().for_each(|it| self.state.apply(it).unwrap());
        assert_eq!(view(self), before);
    }
}

/// Replaces the names of [`SCHEMAS`] by their texts.
pub(super) fn with_schemas(line: &str) -> String {
    SCHEMAS.iter().fold(line.to_owned(), |line, (name, text)| {
        line.replace(name, &Json::from(text.replace('\'', "\"")).to_string())
    })
}

const SCHEMAS: [(&str, &str); 9] = [
    ("$INT", "'int'"),
    ("$LONG", "{'type': 'long'}"),
    ("$DOUBLE", "'double'"),
    ("$ENUM", "{'type':'enum','name':'E','symbols':['A']}"),
    ("$REFERRING", "{'type':'array','items':'E'}"),
    (
        "$WRITTEN_OUT",
        "{'type':'array','items':{'type':'enum','name':'E','symbols':['A']}}",
    ),
    (
        "$BAD_DEFAULT",
        "{'type':'record','name':'R','fields':[{'name':'a','type':'int','default':''}]}",
    ),
    ("$AB", "{'type':'object','title':'T'}"),
    ("$BA", "{'title':'T','type':'object'}"),
];

#[test]
fn equal_schemas_share_an_id() {
    Story::default().plays(
        "POST /subjects/a/versions {'schema':$INT,'id':null,'unknown':1} ~> 'version':1,'id':1,'guid':'ef524ea1-b91e-7317-3d93-8ade36c1db32'
        POST /subjects/a/versions/?normalize=False {'schema':$LONG} ~> 'version':2,'id':2
        POST /subjects/a/versions {'schema':$INT} ~> 'version':1,'id':1
        POST /subjects/b/versions {'schema':$LONG,'schemaType':'AVRO'} ~> 'version':1,'id':2
        POST /subjects/b/versions {'schema':$INT} => 409
        POST /subjects/b {'schema':$INT} => 40403
        POST /subjects/c {'schema':$INT} => 40401
        GET /subjects/:.:a/versions/latest/schema => 'long'
        GET /subjects/a/versions/3 => 40402
        GET /subjects/a/versions/0 => 42202
        GET /schemas/ids/2/versions => [{'subject':'a','version':2},{'subject':'b','version':1}]
        GET /schemas/guids/ef524ea1-b91e-7317-3d93-8ade36c1db32/ids => [{'context':'.','id':1}]
        GET /subjects?offset=1&limit=-1 => ['b']
        GET /subjects?limit=abc => 404
        GET /schemas?offset=1.5 => 404
        GET /schemas?latestOnly=true&subjectPrefix=a ~> [{'subject':'a','version':2,
        POST /subjects/:.other:a/versions {'schema':$INT} => 42208
        POST /subjects/a%0A/versions {'schema':$INT} => 42208
        POST /subjects/c/versions {'schema':$BAD_DEFAULT} => 42201
        POST /subjects/c/versions {'schema':$INT,'schemaType':'XML'} => 42201
        POST /subjects/c/versions {'schema': => 400
        PUT /subjects => 405",
    );
}

#[test]
fn deletion_has_two_steps_and_frees_no_id() {
    let mut story = Story::default();
    story.plays(
        "POST /subjects/a/versions {'schema':$INT} ~> 'id':1
        POST /subjects/a/versions {'schema':$LONG} ~> 'id':2
        DELETE /subjects/a?permanent=true => 40405
        DELETE /subjects/a/versions/2?permanent=true => 40407
        DELETE /subjects/a => [1,2]
        DELETE /subjects/a => 40404
        DELETE /subjects/a/versions/1 => 40406
        GET /subjects/a/versions => 40401
        GET /subjects?deletedOnly=true => ['a']
        GET /schemas/ids/2/schema => 'long'
        POST /subjects/a?deleted=true {'schema':$LONG} ~> 'version':2
        POST /subjects/a/versions {'schema':$INT} ~> 'version':3,'id':1
        GET /subjects/a/versions?deletedAsNegative=true => [-2,3]
        DELETE /subjects/a => [3]",
    );
    story.plays(
        "PUT /config/a {'compatibility':'NONE'} => {'compatibility':'NONE'}
        DELETE /subjects/a?permanent=true => [2,3]
        GET /schemas/ids/2 => 40403
        GET /config/a => 40408",
    );
    assert_eq!(story.log.len(), 1, "only the highest id is left");
    story.plays("POST /subjects/a/versions {'schema':$LONG} ~> 'version':1,'id':3");
}

#[test]
fn a_referenced_schema_stays() {
    Story::default().plays(
        "POST /subjects/a/versions {'schema':$REFERRING,'references':[{'name':'E','subject':'e','version':1}]} => 42201
        POST /subjects/e/versions {'schema':$ENUM} ~> 'id':1
        POST /subjects/a/versions {'schema':$REFERRING,'references':[{'name':'E','subject':'e','version':-1}]} ~> 'subject':'e','version':1}]
        POST /subjects/a {'schema':$WRITTEN_OUT} ~> 'id':2
        GET /subjects/e/versions/1/referencedby => [2]
        GET /schemas/ids/2/schema?format=resolved ~> 'symbols'
        DELETE /subjects/e => 42206
        DELETE /subjects/a => [1]
        DELETE /subjects/e => [1]
        POST /subjects/b/versions {'schema':$REFERRING,'references':[{'name':'E','subject':'e','version':1}]} => 42201
        DELETE /subjects/e?permanent=true => 42206
        DELETE /subjects/a/versions/1?permanent=true => 1
        DELETE /subjects/e?permanent=true => [1]",
    );
}

#[test]
fn the_config_chooses_the_versions_to_compare() {
    Story::default().plays(
        "PUT /config {'compatibility':'SIDEWAYS'} => 42203
        PUT /config/ {'compatibility':'none'} => {'compatibility':'NONE'}
        POST /compatibility/subjects/a/versions/latest {'schema':$INT} => {'is_compatible':true}
        POST /subjects/a/versions {'schema':$DOUBLE} ~> 'version':1
        POST /subjects/a/versions {'schema':$INT} ~> 'version':2
        GET /config/a?defaultToGlobal=true => {'compatibilityLevel':'NONE'}
        DELETE /config => {'compatibilityLevel':'NONE'}
        POST /compatibility/subjects/a/versions {'schema':$LONG} => {'is_compatible':true}
        POST /compatibility/subjects/a/versions/1?verbose=true {'schema':$LONG} ~> TYPE_MISMATCH
        PUT /config/a {'compatibility':'BACKWARD_TRANSITIVE'} ~> TRANSITIVE
        POST /subjects/a/versions {'schema':$LONG} => 409
        PUT /config/a {'compatibilityGroup':'major'} ~> TRANSITIVE
        POST /subjects/a/versions {'schema':$LONG,'metadata':{'properties':{'major':2}}} ~> 'version':3
        GET /subjects/a/metadata?key=major&value=2 ~> 'version':3
        PUT /config/other {'alias':'a'} => {'alias':'a'}
        GET /subjects/other/versions => [1,2,3]",
    );
}

#[test]
fn normalization_ignores_the_order_of_keys() {
    Story::default().plays(
        "POST /subjects/a/versions {'schema':$AB,'schemaType':'JSON'} ~> 'id':1
        POST /subjects/a/versions {'schema':$BA,'schemaType':'JSON'} ~> 'id':2
        POST /subjects/b/versions?normalize=true {'schema':$AB,'schemaType':'JSON'} ~> 'id':2
        PUT /config/b {'normalize':true} => {'normalize':true}
        POST /subjects/b {'schema':$AB,'schemaType':'JSON'} ~> 'version':1
        POST /subjects/b/versions {'schema':$INT} => 409",
    );
}

#[test]
fn annotations_are_merged_and_inherited() {
    Story::default().plays(
        "PUT /config/a {'defaultMetadata':{'properties':{'owner':'x'}}} ~> owner
        POST /subjects/a/versions {'schema':$INT,'ruleSet':{'domainRules':[{'name':'r','doc':null}]}} ~> 'metadata':{'properties':{'owner':'x'}},'ruleSet':{'domainRules':[{'name':'r'}]}
        POST /subjects/a/versions {'schema':$INT} ~> 'version':1
        POST /subjects/a/versions {'metadata':{'properties':{'owner':'y'}}} ~> 'version':2
        POST /subjects/a/versions {'schema':$LONG,'version':3} ~> {'confluent:version':'3','owner':'y'}},'ruleSet'
        POST /subjects/a/versions {'schema':$LONG} ~> 'version':3
        POST /subjects/a/versions {'schema':$DOUBLE,'version':9} => 42201
        PUT /config/b {'validateFields':true,'validateNewSchemas':false} ~> true
        POST /subjects/b/versions {'schema':$BAD_DEFAULT,'metadata':{'properties':{'confluent:reserved':'z, a'}}} => 409
        POST /subjects/b/versions {'schema':$BAD_DEFAULT} ~> 'version':1",
    );
}

#[test]
fn annotations_have_the_types_that_clients_read() {
    Story::default().plays(
        "POST /subjects/a/versions {'schema':$INT,'metadata':{'properties':[1]}} => 400
        POST /subjects/a/versions {'schema':$INT,'metadata':{'tags':{'f':5}}} => 400
        PUT /config {'defaultMetadata':{'sensitive':'a'}} => 400
        POST /subjects/a/versions {'schema':$INT,'ruleSet':{'domainRules':[{'name':'r'},{'name':'r'}]}} => 42210
        POST /subjects/a/versions {'schema':$INT,'ruleSet':{'domainRules':[{'name':'r','kind':'CHECK'}]}} => 400
        PUT /config/b {'defaultRuleSet':{'domainRules':[{'name':'r','kind':'CONDITION'},{'name':'s','kind':null}]}} ~> CONDITION
        PUT /config {'overrideRuleSet':{'domainRules':[{'name':'r','mode':'UPGRADE'}]}} => 42210
        POST /subjects/a/versions {'schema':$INT,'ruleSet':{'migrationRules':[{'name':'r','mode':'UPGRADE'}]}} ~> 'id':1
        POST /subjects/a/versions?force=true {'schema':$ENUM} ~> 'id':2",
    );
}

#[test]
fn the_record_of_the_largest_and_deepest_request_is_readable() {
    let mut story = Story::default();
    let wide = format!("[{}0]", "0,".repeat(199_995));
    let deep = ["[".repeat(298), "]".repeat(298)].concat();
    for (id, value) in (1..).zip([wide, deep]) {
        story.plays(&format!(
            "POST /subjects/a/versions {{'schema':$INT,'metadata':{{'x':{value}}}}} ~> 'id':{id},"
        ));
    }
}

#[test]
fn an_import_brings_ids_and_replaces_none() {
    Story::default().plays(
        "POST /subjects/a/versions {'schema':$LONG} ~> 'id':1
        POST /subjects/a/versions {'schema':$INT,'id':7} => 42205
        PUT /mode {'mode':'IMPORT'} => 42205
        PUT /mode {'mode':'UP'} => 42204
        PUT /mode?force=true {'mode':'IMPORT'} => {'mode':'IMPORT'}
        POST /subjects/a/versions {'schema':$INT} => 42205
        POST /subjects/a/versions {'schema':$INT,'id':1,'version':5} => 42205
        POST /subjects/a/versions {'schema':$INT,'id':7,'version':1} => 42205
        POST /subjects/a/versions {'schema':$INT,'id':7,'version':5} ~> 'version':5,'id':7
        POST /subjects/a/versions {'schema':$INT,'id':7,'version':5} ~> 'version':5,'id':7
        GET /mode/a => 40409
        PUT /mode {'mode':'READONLY'} => {'mode':'READONLY'}
        POST /subjects/a/versions {'schema':$INT} ~> 'id':7
        POST /subjects/a/versions {'schema':$DOUBLE} => 42205
        DELETE /subjects/a => 42205
        PUT /mode/a {'mode':'READWRITE'} => {'mode':'READWRITE'}
        POST /subjects/a/versions {'schema':$DOUBLE} ~> 'version':6,'id':8",
    );
}

#[test]
fn no_detour_shows_a_hidden_subject() {
    let mut story = Story::default();
    story.plays(
        "POST /subjects/secret-value/versions {'schema':$ENUM} ~> 'id':1
        PUT /config/mine-key {'alias':'secret-value'} ~> alias",
    );
    story.only_topic = Some("mine");
    story.plays(
        "GET /schemas => []
        GET /schemas/ids/1/subjects => 40301
        POST /subjects/mine-value/versions {'schema':$REFERRING,'references':[{'name':'E','subject':'secret-value','version':1}]} => 40301
        PUT /config/mine-value {'alias':'secret-value'} => 40301
        GET /subjects/mine-key/versions/1 => 40301
        PUT /mode/mine-value {'mode':'IMPORT'} => 40301
        PUT /config {'compatibility':'NONE'} => 40301
        POST /subjects/mine-value/versions {'schema':$ENUM} ~> 'id':1
        GET /schemas/ids/1/subjects => ['mine-value']",
    );
}

#[test]
fn a_reader_gets_the_records_named_after_its_topic_in_each_format() {
    let mut story = Story::default();
    story.plays(
        "POST /subjects/mine-E/versions {'schema':$ENUM} ~> 'id':1
        POST /subjects/mine-T/versions {'schemaType':'JSON','schema':$AB} ~> 'id':2
        POST /subjects/mine-p.A.B/versions {'schemaType':'PROTOBUF','schema':'package p; message A { message B {} }'} ~> 'id':3
        POST /subjects/mine-int/versions {'schema':$INT} ~> 'id':4
        POST /subjects/mine-too-T/versions {'schemaType':'JSON','schema':$BA} ~> 'id':5",
    );
    story.only_topic = Some("mine");
    story.plays(
        "GET /schemas/ids/1 ~> symbols
        GET /schemas/ids/2 ~> title
        GET /schemas/ids/3 ~> message
        GET /schemas/ids/4 => 40301
        GET /schemas/ids/5 => 40301
        POST /subjects/mine-E/versions {'schema':$ENUM} => 40301",
    );
}
