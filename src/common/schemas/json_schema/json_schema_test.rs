use crate::level::{Level, Policy};
use crate::limits::Budget;
use crate::schema::Format::Json;
use crate::testkit::{broken_rules, parse, problems};

/// Each row has a narrow schema, a wider one, and the rules that the step back breaks.
#[rustfmt::skip]
pub(crate) const WIDENINGS: &[[&str; 3]] = &[
    ["{'type':'integer'}", "{'type':'number'}", "TYPE_NARROWED"],
    ["{'type':'string'}", "{'type':['string','null']}", "TYPE_CHANGED"],
    ["{'type':'string'}", "{}", "TYPE_CHANGED"],
    ["false", "{'type':'null'}", "TYPE_CHANGED"],
    ["{'type':'string','maxLength':3,'minLength':2}", "{'type':'string','maxLength':4}", "MAX_LENGTH_DECREASED MIN_LENGTH_ADDED"],
    ["{'type':'string','pattern':'a'}", "{'type':'string'}", "PATTERN_ADDED"],
    ["{'exclusiveMinimum':2}", "{'exclusiveMinimum':1.5}", "EXCLUSIVE_MINIMUM_INCREASED"],
    ["{'multipleOf':0.3}", "{'multipleOf':0.1}", "MULTIPLE_OF_EXPANDED"],
    ["{'enum':[1,'a']}", "{'enum':['b','a',1.0]}", "ENUM_ARRAY_NARROWED"],
    ["{'type':'string','enum':['a']}", "{'type':'string','enum':['a','b']}", "COMBINED_TYPE_SUBSCHEMAS_CHANGED"],
    ["{'type':'string','enum':['a']}", "{'type':'string'}", "TYPE_CHANGED"],
    ["{'oneOf':[{'type':'null'},{'type':'integer'}]}", "{'oneOf':[{'type':'number'},{'type':'string'},{'type':'null'}]}", "SUM_TYPE_NARROWED COMBINED_TYPE_SUBSCHEMAS_CHANGED"],
    ["{'oneOf':[{'maximum':1},{'maximum':5}]}", "{'anyOf':[{'maximum':5},{'maximum':2}]}", "COMBINED_TYPE_CHANGED"],
    ["{'allOf':[{'minimum':1},{'type':'string'}]}", "{'allOf':[{'type':'string'}]}", "PRODUCT_TYPE_EXTENDED"],
    ["{'not':{'type':'number'}}", "{'not':{'type':'integer'}}", "NOT_TYPE_EXTENDED"],
    ["{'properties':{'a':{'type':'null'}}}", "{'type':'object'}", "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL"],
    ["{'additionalProperties':false}", "{'properties':{'a':{}},'additionalProperties':false}", "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL"],
    ["{'additionalProperties':false}", "{'type':'object'}", "ADDITIONAL_PROPERTIES_REMOVED"],
    ["{'properties':{'a':{}},'required':['a']}", "{'properties':{'a':{}}}", "REQUIRED_ATTRIBUTE_ADDED"],
    ["{'patternProperties':{'^n':{'type':'integer'}}}", "{'patternProperties':{'^n':{'type':'integer'}},'properties':{'no':{'type':'number'}}}", "TYPE_NARROWED PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL"],
    ["{'dependencies':{'a':['b','c'],'d':{}}}", "{'dependencies':{'a':['b']}}", "DEPENDENCY_ARRAY_EXTENDED DEPENDENCY_SCHEMA_ADDED"],
    ["{'items':{'type':'integer'},'uniqueItems':true}", "{'items':{'type':'number'}}", "TYPE_NARROWED UNIQUE_ITEMS_ADDED"],
    ["{'items':[{},{'type':'null'}]}", "{'items':[{}]}", "ITEM_ADDED_TO_OPEN_CONTENT_MODEL"],
    ["{'$schema':'https://json-schema.org/draft/2020-12/schema','prefixItems':[],'items':false}", "{'$schema':'https://json-schema.org/draft/2020-12/schema','prefixItems':[{}],'items':false}", "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL"],
    ["{'properties':{'next':{'$ref':'#'},'n':{'$ref':'#/$defs/a~1b'}},'$defs':{'a/b':{'type':'integer'}}}", "{'properties':{'next':{'$ref':'#'},'n':{'type':'number'}}}", "TYPE_NARROWED"],
];

#[test]
fn a_reader_may_only_widen() {
    for row in WIDENINGS {
        let [narrow, wide, rules] = row.map(|it| it.replace('\'', "\""));
        assert_eq!(broken_rules(Json, &narrow, &wide), "", "{row:?}");
        assert_eq!(broken_rules(Json, &wide, &narrow), rules, "{row:?}");
    }
}

#[test]
fn the_lenient_policy_allows_a_new_optional_property() {
    let old = parse(Json, r#"{"type":"object"}"#, &[]).unwrap();
    let new = parse(
        Json,
        r#"{"type":"object","properties":{"age":{"type":"integer"}}}"#,
        &[],
    )
    .unwrap();
    assert!(problems(&new, &old, Level::Full)[0].contains("path '#/properties/age'"));
    let lenient = new.problems_after(&old, (Level::Full, Policy::Lenient), &Budget::new());
    assert_eq!(lenient, Ok(Vec::new()));
}

#[test]
fn a_change_in_a_reference_counts() {
    let text = r#"{"$id":"http://example.com/a/order.json","properties":{"n":{"$ref":"../parts.json#/n"}}}"#;
    for name in ["../parts.json", "http://example.com/parts.json"] {
        let [old, new] = [r#"{"n":{"type":"number"}}"#, r#"{"n":{"type":"integer"}}"#]
            .map(|it| parse(Json, text, &[(name, it)]).unwrap());
        assert!(problems(&new, &old, Level::Backward)[0].contains("TYPE_NARROWED"));
    }
}

#[test]
fn mistakes_are_named() {
    for (text, why) in [
        (
            r#"{"$ref":"file:///etc/passwd"}"#,
            "addresses are not opened",
        ),
        (r##"{"$ref":"#"}"##, "circular"),
        (r#"{"type":"record"}"#, "the type record is unknown"),
        (
            r#"{"required":true}"#,
            "required must be an array of strings",
        ),
        (
            r#"{"properties":{"a":1}}"#,
            "must be an object or a boolean",
        ),
    ] {
        let refusal = parse(Json, text, &[]).err().unwrap().to_string();
        assert!(refusal.contains(why), "{refusal}");
    }
}

#[test]
fn keys_keep_their_order_unless_normalized() {
    let schema = parse(
        Json,
        "\u{feff}{ \"type\": \"number\",\r\n \"maximum\": 1.50 }",
        &[],
    )
    .unwrap();
    assert_eq!(schema.canonical(), r#"{"type":"number","maximum":1.50}"#);
    assert_eq!(
        schema.normalized(&Budget::new()).unwrap(),
        r#"{"maximum":1.50,"type":"number"}"#
    );
    assert_eq!(
        schema.decode(b"[\r\n  1, \" a\"\n]").unwrap(),
        "[1, \" a\"]"
    );
}
