//! The JSON schema of the YAML format, and the descriptions of its fields.

use schemars::Schema;
use schemars::generate::SchemaSettings;
use schemars::transform::RecursiveTransform;
use serde_json::Value;

/// Returns the JSON schema.
#[must_use]
pub fn schema() -> Value {
    // Wherever a text is read, YAML may have written it as a number or a boolean.
    let scalars = RecursiveTransform(|schema: &mut Schema| {
        let Some(kind) = schema.get("type").cloned() else { return };
        let mut kinds = kind.as_array().cloned().unwrap_or_else(|| vec![kind]);
        if kinds.contains(&"string".into()) {
            kinds.extend(["number".into(), "boolean".into()]);
            schema.insert("type".to_owned(), kinds.into());
        }
    });
    let generator = SchemaSettings::draft07().with_transform(scalars).into_generator();
    generator.into_root_schema_for::<super::raw::Document>().to_value()
}

/// Returns the path of each field, such as `volumes.size`, with its description.
#[must_use]
pub fn fields() -> Vec<(String, String)> {
    let (root, mut out) = (schema(), Vec::new());
    collect(&root, &root, "", &mut out);
    out
}

fn collect(root: &Value, at: &Value, path: &str, out: &mut Vec<(String, String)>) {
    let target = |at: &Value| root.pointer(at["$ref"].as_str()?.strip_prefix('#')?);
    for (name, field) in at["properties"].as_object().into_iter().flatten() {
        let about =
            field["description"].as_str().or_else(|| target(field)?["description"].as_str());
        out.push((format!("{path}{name}"), about.unwrap_or_default().replace('\n', " ")));
        // These two have resources again.
        if !matches!(name.as_str(), "members" | "of") {
            collect(root, field, &format!("{path}{name}."), out);
        }
    }
    let lists =
        ["allOf", "anyOf", "oneOf"].into_iter().filter_map(|key| at[key].as_array()).flatten();
    let inner = ["items", "additionalProperties"].into_iter().filter_map(|key| at.get(key));
    lists.chain(inner).chain(target(at)).for_each(|part| collect(root, part, path, out));
}
