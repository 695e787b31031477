//! LINT021: access rules that give less here than they say.

use super::Lint;
use crate::cib::AclKind;
use crate::text::show::permission;

impl Lint<'_> {
    pub(super) fn access(&mut self) {
        let cib = self.cib;
        for subject in cib.acls().filter(|acl| acl.kind != AclKind::Role) {
            let all = cib.permissions(subject);
            let admin = all.iter().any(|p| p.right == "write" && p.covers_all())
                && all.iter().all(|p| p.right == "write" || p.covers_all());
            let other = all.iter().find(|p| p.right == "write" && p.attributes().is_none());
            let (text, remedy) = if cib.properties.flag("enable-acl") != Some(true) {
                ("access rules are switched off".to_owned(), "property enable-acl=true")
            } else if all.iter().any(|p| p.right == "deny") || !all.iter().any(|p| p.covers_all()) {
                let text = "it gets no access: a role shows the whole configuration except passwords, and these rules allow less";
                (text.to_owned(), "allow `read cib`, without any `deny`")
            } else if let (false, Some(other)) = (admin, other) {
                let text = format!(
                    "`{}` has no effect: only meta and node attributes can be allowed one by one",
                    permission(other)
                );
                (text, "allow `write cib`, or use the property acl-operator-groups")
            } else {
                continue;
            };
            self.add("LINT021", &subject.id, text, remedy.to_owned());
        }
    }
}
